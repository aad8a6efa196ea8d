//! Tests with real sockets, gRPC and a test CA: which processes can connect to each other.

use std::fs;
use std::net::SocketAddr;

use http::uri::PathAndQuery;
use prometheus::Registry;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tonic::Code;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};

use crate::connection_metrics::ConnectionMetrics;
use crate::internal_tls::*;

const NAME: &str = "shard.anabranch";

/// A test CA.
struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        let pem = params.self_signed(&key).expect("a certificate").pem();
        let issuer = Issuer::new(params, key);
        Self { pem, issuer }
    }

    /// Returns a certificate for `name` and its key, in PEM.
    fn sign(&self, name: &str) -> (String, String) {
        self.sign_as(name, |_| {})
    }

    fn sign_as(&self, name: &str, change: impl Fn(&mut CertificateParams)) -> (String, String) {
        let mut params = CertificateParams::new(vec![name.to_owned()]).expect("a name");
        change(&mut params);
        let key = KeyPair::generate().expect("a key");
        let signed = params.signed_by(&key, &self.issuer).expect("signed");
        (signed.pem(), key.serialize_pem())
    }
}

/// One process's mounted Secret.
struct Secret(tempfile::TempDir);

impl Secret {
    fn of(authorities: &str, pair: &(String, String)) -> Self {
        let secret = Self(tempfile::tempdir().expect("a directory"));
        secret.write(authorities, pair);
        secret
    }

    /// The Secret of a pod whose certificate `authority` signed.
    fn by(authority: &Authority) -> Self {
        Self::of(&authority.pem, &authority.sign(NAME))
    }

    fn write(&self, authorities: &str, (certificate, key): &(String, String)) {
        for (name, content) in [
            ("ca.crt", authorities),
            ("tls.crt", certificate),
            ("tls.key", key),
        ] {
            fs::write(self.0.path().join(name), content).expect("written");
        }
    }

    fn open_as(&self, mode: InternalTlsMode) -> anyhow::Result<InternalTls> {
        InternalTls::open(&InternalTlsOptions {
            directory: self.0.path().to_owned(),
            mode,
            name: ServerName::try_from(NAME).expect("a name"),
        })
    }

    fn strict(&self) -> InternalTls {
        self.open_as(InternalTlsMode::Strict).expect("valid")
    }

    fn permissive(&self) -> InternalTls {
        self.open_as(InternalTlsMode::Permissive).expect("valid")
    }

    /// Why the files are refused. `DIR` replaces the directory of this run.
    fn refusal(&self) -> String {
        let refusal = self.open_as(InternalTlsMode::Strict).err();
        let refusal = format!("{:#}", refusal.expect("must be refused"));
        refusal.replace(&self.0.path().display().to_string(), "DIR")
    }
}

/// A process that serves gRPC, as a shard pod does.
struct Served {
    address: SocketAddr,
    metrics: ConnectionMetrics,
}

async fn serve(tls: Option<InternalTls>) -> Served {
    let metrics = ConnectionMetrics::register(&Registry::new()).expect("registered");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = listener.local_addr().expect("bound");
    let connections = incoming(listener, tls, metrics.clone());
    let server = Server::builder().add_routes(Routes::default());
    tokio::spawn(server.serve_with_incoming(connections));
    Served { address, metrics }
}

/// Calls a method that does not exist. Any gRPC status from the server proves that the connection works.
async fn reaches(connector: &dyn Connector, address: SocketAddr) -> Result<(), String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a URL");
    let mut client = tonic::client::Grpc::new(connector.connect_lazy(endpoint));
    let call = async {
        let ready = client.ready().await;
        ready.map_err(|error| tonic::Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static("/test.Service/Call");
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        client.unary(tonic::Request::new(()), path, codec).await
    };
    let status = call.await;
    let status = status.expect_err("nothing is served there");
    if status.code() == Code::Unimplemented {
        return Ok(());
    }
    let mut text = status.to_string();
    let mut source = std::error::Error::source(&status);
    while let Some(error) = source {
        text = format!("{text}: {error}");
        source = error.source();
    }
    Err(text)
}

/// Whether the server accepts a plain rustls client and answers with HTTP/2.
async fn is_served(
    address: SocketAddr,
    trusts: &Authority,
    proof: Option<(String, String)>,
) -> bool {
    let mut roots = RootCertStore::empty();
    let authority = CertificateDer::from_pem_slice(trusts.pem.as_bytes()).expect("PEM");
    roots.add(authority).expect("a certificate");
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has them")
        .with_root_certificates(roots);
    let config = match proof {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => builder
            .with_client_auth_cert(
                vec![CertificateDer::from_pem_slice(certificate.as_bytes()).expect("PEM")],
                PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM"),
            )
            .expect("a pair"),
    };
    let socket = TcpStream::connect(address).await.expect("connected");
    let name = ServerName::try_from(NAME).expect("a name");
    let stream = TlsConnector::from(Arc::new(config)).connect(name, socket);
    let mut stream = stream.await.expect("the server's certificate is valid");
    // In TLS 1.3 a client finishes its handshake before the server has checked the client certificate. A rejection only
    // shows on the first read.
    let _ = stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    stream.read_u8().await.is_ok()
}

#[tokio::test]
async fn only_pods_with_a_certificate_of_the_same_ca_connect() {
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let pod = Secret::by(&ours);
    let gateway = Secret::by(&ours);
    let served = serve(Some(pod.strict())).await;
    let at = served.address;
    assert_eq!(reaches(&gateway.strict(), at).await, Ok(()));
    assert_eq!(reaches(&gateway.permissive(), at).await, Ok(()));
    assert!(is_served(at, &ours, Some(ours.sign(NAME))).await);
    assert_eq!(
        (served.metrics.tls.get(), served.metrics.refused.get()),
        (3, 0)
    );

    reaches(&Tcp, at).await.expect_err("plain text is refused");
    let refusal = reaches(&Secret::by(&theirs).strict(), at).await;
    let refusal = refusal.expect_err("the pod is not theirs");
    assert!(refusal.contains("invalid peer certificate"), "{refusal}");
    assert!(!is_served(at, &ours, None).await, "without a certificate");
    assert!(
        !is_served(at, &ours, Some(theirs.sign(NAME))).await,
        "of another authority"
    );
    let other = ours.sign("web.shop");
    assert!(!is_served(at, &ours, Some(other)).await, "of another name");
    assert_eq!(
        (served.metrics.tls.get(), served.metrics.plain.get()),
        (3, 0)
    );

    let impostor = serve(Some(Secret::by(&theirs).strict())).await.address;
    for gateway in [gateway.strict(), gateway.permissive()] {
        let refusal = reaches(&gateway, impostor).await;
        let refusal = refusal.expect_err("it is not ours");
        assert!(refusal.contains("invalid peer certificate"), "{refusal}");
    }
}

#[tokio::test]
async fn a_ca_is_rotated_without_a_restart_or_a_refused_connection() {
    let old = Authority::new("old");
    let new = Authority::new("new");
    let both = format!("{}{}", old.pem, new.pem);
    let of_pod = Secret::by(&old);
    let of_gateway = Secret::by(&old);
    let pod = of_pod.strict();
    let gateway = of_gateway.strict();
    let at = serve(Some(pod.clone())).await.address;
    let other = serve(Some(gateway.clone())).await.address;
    let signed_by_old = old.sign(NAME);
    let signed_by_new = new.sign(NAME);
    // The first Secret is always one step ahead, as when the kubelet of one node is slower.
    for (authorities, pair) in [
        (&both, &signed_by_old),
        (&both, &signed_by_new),
        (&new.pem, &signed_by_new),
    ] {
        for (secret, process) in [(&of_pod, &pod), (&of_gateway, &gateway)] {
            secret.write(authorities, pair);
            assert!(process.certificates.refresh().expect("valid"));
            assert_eq!(reaches(&gateway, at).await, Ok(()));
            assert_eq!(reaches(&pod, other).await, Ok(()));
        }
    }
    assert!(
        !is_served(at, &new, Some(old.sign(NAME))).await,
        "the old CA is no longer trusted"
    );
}

#[tokio::test]
async fn an_invalid_certificate_is_not_loaded_and_the_last_valid_one_stays_in_use() {
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let secret = Secret::by(&ours);
    let pod = secret.strict();
    let at = serve(Some(pod.clone())).await.address;
    for (authorities, pair) in [
        (&ours.pem, theirs.sign(NAME)),
        (&ours.pem, ours.sign("web.shop")),
        (&ours.pem, (ours.sign(NAME).0, ours.sign(NAME).1)),
        (&String::new(), ours.sign(NAME)),
    ] {
        secret.write(authorities, &pair);
        assert!(pod.certificates.refresh().is_err());
        assert_eq!(reaches(&Secret::by(&ours).strict(), at).await, Ok(()));
    }
}

#[tokio::test]
async fn permissive_mode_connects_pods_with_and_without_tls() {
    let ours = Authority::new("ours");
    let secret = Secret::by(&ours);
    // A server from before TLS was enabled.
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let off = listener.local_addr().expect("bound");
    let server = Server::builder().add_routes(Routes::default());
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    let permissive = serve(Some(secret.permissive())).await;
    let strict = serve(Some(secret.strict())).await;

    for at in [off, permissive.address, strict.address] {
        assert_eq!(reaches(&secret.permissive(), at).await, Ok(()));
    }
    assert_eq!(permissive.metrics.tls.get(), 1, "both ends support TLS");
    assert_eq!(reaches(&Tcp, permissive.address).await, Ok(()));
    assert_eq!(permissive.metrics.plain.get(), 1);
    assert_eq!(reaches(&secret.strict(), permissive.address).await, Ok(()));
    reaches(&secret.strict(), off)
        .await
        .expect_err("not in plain text");
    reaches(&Tcp, strict.address)
        .await
        .expect_err("not in plain text");
}

#[tokio::test]
async fn a_silent_client_does_not_delay_others() {
    let secret = Secret::by(&Authority::new("ours"));
    for tls in [secret.strict(), secret.permissive()] {
        let at = serve(Some(tls)).await.address;
        let silent = TcpStream::connect(at).await.expect("connected");
        assert_eq!(reaches(&secret.strict(), at).await, Ok(()));
        drop(silent);
    }
}

#[test]
fn an_error_names_the_invalid_file_and_its_required_content() {
    let ours = Authority::new("ours");
    let contains = |secret: Secret, expected: &[&str]| {
        let refusal = secret.refusal();
        for expected in expected {
            assert!(refusal.contains(expected), "{expected} in: {refusal}");
        }
    };
    let must = "DIR must hold tls.crt, tls.key and ca.crt";
    let missing = Secret::by(&ours);
    fs::remove_file(missing.0.path().join("ca.crt")).expect("removed");
    contains(
        missing,
        &[must, "read the TLS file DIR/ca.crt", "No such file"],
    );
    contains(
        Secret::of("", &ours.sign(NAME)),
        &["DIR/ca.crt has no certificate; it must hold the certificate (PEM) of the CA"],
    );

    let refused = "other pods would refuse the certificate in DIR/tls.crt: ";
    let expired = |params: &mut CertificateParams| params.not_after = date_time_ymd(2020, 1, 1);
    let for_servers = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    };
    for (pair, why) in [
        (Authority::new("theirs").sign(NAME), "UnknownIssuer"),
        (ours.sign("shard.shop"), "shard.shop"),
        (ours.sign_as(NAME, expired), "expired"),
        (ours.sign_as(NAME, for_servers), "client"),
    ] {
        let must = "have the DNS name shard.anabranch";
        contains(Secret::of(&ours.pem, &pair), &[refused, why, must]);
    }
    let mixed = (ours.sign(NAME).0, ours.sign(NAME).1);
    contains(
        Secret::of(&ours.pem, &mixed),
        &["use the certificate in DIR/tls.crt with the key in DIR/tls.key"],
    );
}

#[tokio::test]
async fn plain_connections_end_when_the_mode_file_says_strict() {
    let pod = Secret::by(&Authority::new("ours"));
    let mode = pod.0.path().join("mode");
    fs::write(&mode, "off").expect("written");
    assert!(pod.open_as(InternalTlsMode::Auto).is_err(), "no mode");
    fs::write(&mode, "permissive").expect("written");
    let tls = pod.open_as(InternalTlsMode::Auto).expect("valid");
    let at = serve(Some(tls.clone())).await.address;
    let old = serve(None).await.address;
    assert_eq!(reaches(&Tcp, at).await, Ok(()));
    assert_eq!(reaches(&tls, old).await, Ok(()));
    let mut open = TcpStream::connect(at).await.expect("connected");
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    open.write_all(preface).await.expect("sent");
    open.read_u8().await.expect("the server's settings");

    fs::write(&mode, "strict").expect("written");
    let PlainText::Auto { file, .. } = &tls.plain_text else {
        panic!("the mode is not watched");
    };
    assert!(file.refresh().expect("valid"));
    reaches(&Tcp, at).await.expect_err("a plain client");
    reaches(&tls, old).await.expect_err("a plain server");
    assert_eq!(reaches(&tls, at).await, Ok(()));
    let empty_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let _ = open.write_all(&empty_settings).await;
    let mut rest = Vec::new();
    let limit = std::time::Duration::from_secs(10);
    let ended = tokio::time::timeout(limit, open.read_to_end(&mut rest)).await;
    assert!(ended.is_ok(), "the open connection stays");
}

#[tokio::test]
async fn without_a_mode_file_tls_is_required_until_the_release_removes_it() {
    let pod = Secret::by(&Authority::new("ours"));
    let tls = pod.open_as(InternalTlsMode::Auto).expect("valid");
    let at = serve(Some(tls.clone())).await.address;
    let old = serve(None).await.address;
    for is_removed in [false, true, false] {
        tls.set_removed(is_removed);
        assert_eq!(reaches(&Tcp, at).await.is_ok(), is_removed);
        assert_eq!(reaches(&tls, old).await.is_ok(), is_removed);
    }
    let strict = pod.open_as(InternalTlsMode::Strict).expect("valid");
    strict.set_removed(true);
    reaches(&strict, old).await.expect_err("a plain server");
}
