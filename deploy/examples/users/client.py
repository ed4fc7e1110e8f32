"""Writes a key again and again through etcd's HTTP gateway, as an EtcdUser with a password. Its argument is the directory with the Secret."""

import sys
import time
from pathlib import Path

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception

secret = Path(sys.argv[1])
port = "gatewayPort" if (secret / "gatewayPort").exists() else "port"


def text(name):
    return (secret / name).read_text()


etcd = Etcd3Client(
    host=text("host"), port=int(text(port)), protocol="https", api_path="/v3/", timeout=20,
    ca_cert=str(secret / "ca.crt"), cert_cert=str(secret / "tls.crt"), cert_key=str(secret / "tls.key"),
)


def log_in():
    etcd.session.headers.pop("Authorization", None)
    answer = etcd.post(etcd.get_url("/auth/authenticate"), json={"name": text("username"), "password": text("password")})
    etcd.session.headers["Authorization"] = answer["token"]


def put(key, value):
    # It logs in when etcd asks. A token ends after some minutes, or with its member, and a request is refused if any user changes meanwhile.
    for _ in range(100):
        try:
            return etcd.put(key, value)
        except Etcd3Exception as error:
            if not any(words in str(error.detail_text) for words in ("user name is empty", "invalid auth token", "auth store is old")):
                raise
            log_in()
    raise TimeoutError("etcd keeps refusing the token")


while True:
    put("/shop/alive", time.ctime())
    print("written")
    time.sleep(0.1)
