// A client of npm's etcd3. It holds a lease, and writes values of a given size below a prefix. A put that a change of users
// has overtaken is repeated for up to 5 s: each user takes several changes, so the next attempt can be overtaken too.
const fs = require("fs");
const { Etcd3 } = require("etcd3");

const [prefix, bytes] = process.argv.slice(2);
const read = (name) => fs.readFileSync(`etcd/${name}`);
const credentials = { rootCertificate: read("ca.crt"), certChain: read("tls.crt"), privateKey: read("tls.key") };
const etcd = new Etcd3({ hosts: read("endpoints").toString(), credentials });
const pause = () => new Promise((done) => setTimeout(done, 100));

async function put(key, repeats) {
  try {
    await etcd.put(key).value("x".repeat(Number(bytes)));
  } catch (error) {
    if (repeats === 0 || !error.message.includes("revision of auth store is old")) throw error;
    console.log("repeated");
    await pause();
    await put(key, repeats - 1);
  }
}

(async () => {
  const lease = etcd.lease(10);
  lease.on("lost", (error) => console.log(`lease lost: ${error.message}`));
  await lease.put(`${prefix}leader`).value("me");
  for (let number = 0; ; number++) {
    await put(prefix + number, 50).then(() => console.log("written"), (error) => console.log(`failed: ${error.message}`));
    await pause();
  }
})();
