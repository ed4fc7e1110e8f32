//! Connections with a password to real members.

use quorate_client::connect::connect;
use quorate_client::guest::with_login;
use quorate_etcd::address::{Address, Login};
use quorate_pair::etcd::{Etcd, Settings};
use quorate_support::size::minors;

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_shared_login_is_renewed_after_a_change_of_users() {
    for minor in minors() {
        let mut etcd = Etcd::start(Settings::of(minor).signed_tokens(600)).await;
        etcd.enable_auth().await;
        etcd.user("app", "secret", vec![etcd_client::Permission::write("key")]).await;
        let address = Address { dial: etcd.address(0).to_string(), name: String::new() };
        let login = Login { user: "app".to_owned(), password: "secret".to_owned() };
        let shared = async || with_login(Some(login.clone()), connect(&address, None)).await.unwrap();
        let mut first = shared().await;
        first.put("key", "1", None).await.unwrap();

        etcd.user("other", "secret", Vec::new()).await;
        let refusal = first.put("key", "2", None).await.unwrap_err().to_string();
        assert!(refusal.contains("revision of auth store is old"), "{minor}: {refusal}");
        shared().await.put("key", "3", None).await.unwrap();
    }
}
