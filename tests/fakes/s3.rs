//! An S3 server in the test's own process.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use axum::Router;
use axum::extract::Request;
use tower::ServiceExt as _;

/// The directories in `root` as buckets of S3, for the key `me`, or for everyone.
pub fn buckets(root: &Path, secret: Option<&str>) -> Router {
    let mut service = s3s::service::S3ServiceBuilder::new(s3s_fs::FileSystem::new(root).unwrap());
    if let Some(secret) = secret {
        service.set_auth(s3s::auth::SimpleAuth::from_single("me", secret));
    }
    let service = service.build();
    let is_open = secret.is_none();
    let answer = async move |mut request: Request| {
        // Google's library sends an empty token where it needs none.
        if is_open {
            request.headers_mut().remove("authorization");
        }
        service.clone().oneshot(request).await.unwrap()
    };
    Router::new().fallback(answer)
}

/// Serves on loopback. Returns the server's URL.
pub async fn serve(buckets: Router) -> String {
    serve_at(Ipv4Addr::LOCALHOST.into(), buckets).await
}

/// Returns the server's URL.
pub async fn serve_at(host: IpAddr, buckets: Router) -> String {
    let listener = tokio::net::TcpListener::bind((host, 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, buckets).await });
    url
}

pub fn s3_settings(url: &str) -> [(&str, &str); 3] {
    [("AWS_ACCESS_KEY_ID", "me"), ("AWS_SECRET_ACCESS_KEY", "secret"), ("AWS_ENDPOINT_URL", url)]
}
