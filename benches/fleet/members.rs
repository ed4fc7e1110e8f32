//! Fake members. They answer what the operator asks of an idle etcd, by gRPC with mutual TLS, and store nothing.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, RwLock};

use bytes::Bytes;
use etcd_client::proto::{
    PbHashKvResponse, PbMember, PbMemberListResponse, PbRangeResponse, PbResponseHeader, PbStatusResponse,
};
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Response};
use k8s_openapi::api::core::v1::Secret;
use prost::Message;
use quorate_etcd::MemberId;
use quorate_etcd::identity::{bootstrap_cluster_id, bootstrap_member_id};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

#[derive(Default)]
pub(crate) struct Members {
    by_address: RwLock<HashMap<IpAddr, Arc<Member>>>,
    /// Members that accept connections and answer nothing, as behind a network that drops packets.
    pub(crate) silent: Mutex<HashSet<String>>,
}

struct Member {
    name: String,
    id: u64,
    cluster_id: u64,
    version: String,
    /// All of its cluster.
    peers: Vec<PbMember>,
    tls: TlsAcceptor,
}

impl Members {
    pub(crate) fn start(&self, address: Ipv4Addr, name: &str, command: &[String], secret: &Secret) {
        let flag = |flag: &str| command.iter().find_map(|word| word.strip_prefix(flag)).unwrap();
        let token = flag("--initial-cluster-token=");
        let peer = |peer: &str| {
            let (name, url) = peer.split_once('=').unwrap();
            let (name, id) = (name.to_owned(), bootstrap_member_id(url, token).0);
            PbMember { id, name, peer_ur_ls: vec![url.to_owned()], ..PbMember::default() }
        };
        let file = |name: &str| secret.data.as_ref().unwrap().get(name).unwrap().0.as_slice();
        let certificates = |name: &str| CertificateDer::pem_slice_iter(file(name)).map(Result::unwrap);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates("client-ca.crt"));
        let provider = Arc::new(quorate_client::credentials::tls_provider());
        let mut tls = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build().unwrap(),
            )
            .with_single_cert(
                certificates("server.crt").collect(),
                PrivateKeyDer::from_pem_slice(file("server.key")).unwrap(),
            )
            .unwrap();
        tls.alpn_protocols = vec![b"h2".to_vec()];
        let peers: Vec<PbMember> = flag("--initial-cluster=").split(',').map(peer).collect();
        let member = Member {
            name: name.to_owned(),
            id: peers.iter().find(|peer| peer.name == name).unwrap().id,
            cluster_id: bootstrap_cluster_id(peers.iter().map(|peer| MemberId(peer.id))).0,
            version: quorate_etcd::version::Minor::V3_6.newest().to_string(),
            peers,
            tls: Arc::new(tls).into(),
        };
        self.by_address.write().unwrap().insert(address.into(), Arc::new(member));
    }

    /// Never returns.
    pub(crate) async fn serve(self: Arc<Self>) {
        let clients = TcpListener::bind("0.0.0.0:2379").await.unwrap();
        let metrics = TcpListener::bind("0.0.0.0:2381").await.unwrap();
        loop {
            tokio::select! {
                Ok((tcp, _)) = clients.accept() => tokio::spawn(self.clone().grpc(tcp)),
                Ok((tcp, _)) = metrics.accept() => tokio::spawn(self.clone().metrics(tcp)),
            };
        }
    }

    fn is_silent(&self, name: &str) -> bool {
        self.silent.lock().unwrap().contains(name)
    }

    /// The member that a connection leads to. A silent one waits until the client has given up.
    async fn behind(&self, tcp: &mut TcpStream) -> Option<Arc<Member>> {
        tcp.set_nodelay(true).ok()?;
        let member = self.by_address.read().unwrap().get(&tcp.local_addr().ok()?.ip())?.clone();
        if self.is_silent(&member.name) {
            tcp.read_to_end(&mut Vec::new()).await.ok()?;
            return None;
        }
        Some(member)
    }

    async fn grpc(self: Arc<Self>, mut tcp: TcpStream) -> Option<()> {
        let member = self.behind(&mut tcp).await?;
        let mut connection = h2::server::handshake(member.tls.accept(tcp).await.ok()?).await.ok()?;
        let mut unanswered = Vec::new();
        while let Some(Ok((request, respond))) = connection.accept().await {
            if self.is_silent(&member.name) {
                unanswered.push((request, respond));
                continue;
            }
            let answer = self.answer(&member, request.uri().path());
            tokio::spawn(async move {
                let mut body = request.into_body();
                while let Some(part) = body.data().await {
                    body.flow_control().release_capacity(part.ok()?.len()).ok()?;
                }
                send(respond, &answer)
            });
        }
        None
    }

    fn answer(&self, member: &Member, path: &str) -> Vec<u8> {
        // The first member that is not silent leads, and each one before it has cost a term.
        let (raft_term, leader) =
            (2..).zip(&member.peers).find(|(_, peer)| !self.is_silent(&peer.name)).unwrap();
        let header = Some(PbResponseHeader {
            cluster_id: member.cluster_id,
            member_id: member.id,
            revision: 1,
            raft_term,
        });
        match path.rsplit_once('/').unwrap().1 {
            "Status" => PbStatusResponse {
                header,
                version: member.version.clone(),
                storage_version: "3.6.0".to_owned(),
                leader: leader.id,
                raft_term,
                raft_index: 10,
                raft_applied_index: 10,
                db_size: 20480,
                db_size_in_use: 16384,
                ..PbStatusResponse::default()
            }
            .encode_to_vec(),
            "MemberList" => PbMemberListResponse { header, members: member.peers.clone() }.encode_to_vec(),
            "HashKV" => {
                PbHashKvResponse { header, hash: 1, compact_revision: -1, hash_revision: 1 }.encode_to_vec()
            }
            // Every other answer is a header, and nothing found.
            _ => PbRangeResponse { header, ..PbRangeResponse::default() }.encode_to_vec(),
        }
    }

    /// The bytes received from a silent peer stay the same.
    async fn metrics(self: Arc<Self>, mut tcp: TcpStream) -> Option<()> {
        let member = self.behind(&mut tcp).await?;
        tcp.read_buf(&mut Vec::with_capacity(1024)).await.ok()?;
        let line = |peer: &PbMember| {
            let bytes = if self.is_silent(&peer.name) { 0 } else { jiff::Timestamp::now().as_millisecond() };
            format!("etcd_network_peer_received_bytes_total{{From=\"{:x}\"}} {bytes}\n", peer.id)
        };
        let body =
            member.peers.iter().filter(|peer| peer.id != member.id).map(line).collect::<Vec<_>>().concat();
        tcp.write_all(format!("HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
            .await
            .ok()
    }
}

fn send(mut respond: SendResponse<Bytes>, message: &[u8]) -> Option<()> {
    let head = Response::builder().header("content-type", "application/grpc").body(()).unwrap();
    let mut body = respond.send_response(head, false).ok()?;
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    body.send_data([&[0], length.as_slice(), message].concat().into(), false).ok()?;
    body.send_trailers(HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from(0))])).ok()
}
