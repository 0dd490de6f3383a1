//! Tests TLS and SASL with every combination of client and server.
//!
//! Both servers read the same zoo.cfg, key stores and JAAS file. The Java client and Pinfold's
//! client authenticate with each supported method and print their identities. The output must match
//! `secured.expected`.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use pinfold_client::{Acl, Client, CreateMode, Options, Sasl, Tls};
use pinfold_testkit::free_port;
use xtask::build::workspace;
use xtask::step;

use super::{check_output, script_path, tls};
use crate::servers::{Server, temp_dir};

const JAAS_PROPERTY: &str = "java.security.auth.login.config";
const JAAS_CONFIG: &str = r#"
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret" user_root="r";
};
Bob { org.apache.zookeeper.server.auth.DigestLoginModule required
    username="bob" password="secret"; };
Root { org.apache.zookeeper.server.auth.DigestLoginModule required username="root" password="r"; };
Wrong { org.apache.zookeeper.server.auth.DigestLoginModule required
    username="bob" password="wrong"; };
"#;

/// Runs both clients against `server`. `jars` is the directory that contains the Java client.
///
/// The tests in [`tls`] use the same server, and add their failures to `failures`.
pub(super) fn run(
    server: Server,
    jars: &Path,
    accept: bool,
    failures: &mut Vec<String>,
) -> Result<()> {
    let dir = temp_dir()?;
    let jaas = dir.path().join("jaas.conf").display().to_string();
    fs::write(&jaas, JAAS_CONFIG).context("cannot write jaas.conf")?;
    let (stores, port) = (workspace::root().join("core/proto/tests/stores"), free_port());
    let config = format!(
        "secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\n\
         serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
         ssl.keyStore.location={0}/server.jks\nssl.keyStore.password=pinfold\n\
         ssl.trustStore.location={0}/trust.p12\nssl.trustStore.password=pinfold\n\
         ssl.clientAuth=want\nsuperUser=root\nmaxSessionTimeout=600000\nfips-mode=false\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n",
        stores.display()
    );
    let running = server.start_with_config(&config, &[(JAAS_PROPERTY, &jaas)], Stdio::inherit())?;
    let (plain, secure) = (running.address(), &format!("localhost:{port}"));
    tls::run_all(server, &format!("127.0.0.1:{port}"), jars, accept, failures);
    let mut java = pinfold_testkit::process::java();
    java.arg(format!("-D{JAAS_PROPERTY}={jaas}")).arg("-cp").arg(jars.join("*"));
    java.arg(script_path("SecuredStory.java")).args([plain, secure]).arg(&stores);
    let java = step::output(&mut java)?;
    let rust = tokio::runtime::Runtime::new()?.block_on(run_rust_client(plain, secure, &stores));
    check_output("secured", &format!("ZooKeeper's client\n{java}Pinfold's client\n{rust}"), accept)
}

/// Connects with each authentication method and returns one line of output per method.
async fn run_rust_client(plain: &str, secure: &str, stores: &Path) -> String {
    let tls = |cert_file: Option<&str>| Tls {
        ca_file: Some(stores.join("trust.jks")),
        cert_file: cert_file.map(|name| stores.join(name)),
        store_password: Some("pinfold".to_owned()),
        ..Tls::default()
    };
    let bob = || Some(Sasl::digest_md5("bob", "secret"));
    let methods = [
        ("plain", plain, None, None),
        ("plain, bob", plain, None, bob()),
        ("plain, root", plain, None, Some(Sasl::digest_md5("root", "r"))),
        ("plain, wrong", plain, None, Some(Sasl::digest_md5("bob", "wrong"))),
        ("tls", secure, Some(tls(None)), None),
        ("tls, certificate", secure, Some(tls(Some("client.pem"))), None),
        ("tls, certificate, bob", secure, Some(tls(Some("client.p12"))), bob()),
    ];
    let mut output = String::new();
    for (name, hosts, tls, sasl) in methods {
        let connect_timeout = Duration::from_secs(30);
        let options = Options { tls, sasl, connect_timeout, ..Options::new(hosts) };
        let line = describe_identities(options).await;
        output += &format!("{name}: {}\n", line.unwrap_or_else(|error| error.name().to_owned()));
    }
    output
}

/// Connects a client and describes its identities. The function also creates a znode with an `auth`
/// ACL, and describes the ACL entries that the server stored for the znode.
async fn describe_identities(options: Options) -> Result<String, pinfold_client::Error> {
    let join_sorted = |mut names: Vec<String>| {
        names.sort();
        names.join(" | ")
    };
    let client = Client::connect(options).await?;
    let identities = client.who_am_i().await?;
    let identities = identities.iter().map(|id| format!("{}:{}", id.scheme, id.user)).collect();
    let acl = match client.create("/own", "", CreateMode::Ephemeral, &Acl::creator_all()).await {
        Ok(_) => {
            let (acl, _) = client.get_acl("/own").await?;
            join_sorted(acl.iter().map(|acl| format!("{}:{}", acl.id.scheme, acl.id.id)).collect())
        }
        Err(error) => error.name().to_owned(),
    };
    client.close().await?;
    Ok(format!("{} -> {acl}", join_sorted(identities)))
}
