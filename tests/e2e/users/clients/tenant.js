// A client of npm's etcd3. It holds a lease, and writes values of a given size below a prefix. A failed put is repeated once.
const fs = require("fs");
const { Etcd3 } = require("etcd3");

const [prefix, bytes] = process.argv.slice(2);
const read = (name) => fs.readFileSync(`etcd/${name}`);
const credentials = { rootCertificate: read("ca.crt"), certChain: read("tls.crt"), privateKey: read("tls.key") };
const etcd = new Etcd3({ hosts: read("endpoints").toString(), credentials });
const pause = () => new Promise((done) => setTimeout(done, 100));

(async () => {
  const lease = etcd.lease(10);
  lease.on("lost", (error) => console.log(`lease lost: ${error.message}`));
  await lease.put(`${prefix}leader`).value("me");
  for (let number = 0; ; number++) {
    const put = () => etcd.put(prefix + number).value("x".repeat(Number(bytes))).exec();
    await put()
      .catch(() => pause().then(put))
      .then(() => console.log("written"), (error) => console.log(`failed: ${error.message}`));
    await pause();
  }
})();
