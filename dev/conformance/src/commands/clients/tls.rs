//! Tests kazoo, the Java client and libzookeeper over TLS, with watches and pipelined requests.
//!
//! The output of each client must match `NAME_tls.expected`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use xtask::build::third_party::KAZOO;
use xtask::build::{cache, workspace};
use xtask::step;

use super::{check_output, script_path, skip_on_error};
use crate::servers::Server;

/// The C client's source files, apart from the generated one.
const C_SOURCES: &str = "src/zookeeper.c src/recordio.c src/zk_log.c src/zk_hashtable.c \
    src/addrvec.c src/mt_adaptor.c src/hashtable/hashtable.c src/hashtable/hashtable_itr.c";
/// The features of a Unix system that the C client's `configure` script would detect.
const C_FEATURES: &str = "SYS_TIME_H SYS_SOCKET_H NETINET_IN_H ARPA_INET_H NETDB_H UNISTD_H POLL";
/// OpenSSL 3 has removed `FIPS_mode`, which the client only calls to log its result.
const C_FLAGS: [&str; 3] = ["-DTHREADED", "-DHAVE_OPENSSL_H", "-DFIPS_mode()=0"];

/// Runs each client against the TLS port at `address`, and records the failures.
pub(super) fn run_all(
    server: Server,
    address: &str,
    jars: &Path,
    accept: bool,
    failures: &mut Vec<String>,
) {
    let clients = [("kazoo", kazoo()), ("java", Ok(java(jars))), ("zookeeper_mt", c_client(jars))];
    for (name, command) in clients {
        let Some(mut command) = skip_on_error(&format!("{name} over TLS"), command) else {
            continue;
        };
        command.arg(address).arg(workspace::root().join("core/proto/tests/stores"));
        let result = step::output(&mut command)
            .and_then(|output| check_output(&format!("{name}_tls"), &output, accept));
        step::record_result(&format!("{name} over TLS against {server}"), result, failures);
    }
}

fn kazoo() -> Result<Command> {
    let mut command = Command::new(cache::venv("kazoo", KAZOO)?);
    command.arg(script_path("kazoo_tls_story.py"));
    Ok(command)
}

fn java(jars: &Path) -> Command {
    let mut command = pinfold_testkit::process::java();
    command.arg("-cp").arg(jars.join("*")).arg(script_path("TlsStory.java"));
    command
}

/// Builds the C program. Debian's libzookeeper lacks TLS, so we compile the library from source.
fn c_client(jars: &Path) -> Result<Command> {
    let story = script_path("zookeeper_mt_tls_story.c");
    let entry = cache::get_or_create("libzookeeper-tls", &fs::read_to_string(&story)?, |dir| {
        let source = download_source(dir)?;
        let client = source.join("zookeeper-client/zookeeper-client-c");
        let mut jute = pinfold_testkit::process::java();
        jute.current_dir(&client).arg("-cp").arg(jars.join("*"));
        jute.args(["org.apache.jute.compiler.generated.Rcc", "-l", "c"]);
        step::output(jute.arg(source.join("zookeeper-jute/src/main/resources/zookeeper.jute")))?;
        let features = C_FEATURES.split(' ').map(|name| format!("#define HAVE_{name} 1\n"));
        let config = features.collect::<String>() + "#define PACKAGE_STRING \"zookeeper\"\n";
        fs::write(client.join("config.h"), config)?;
        let mut gcc = Command::new("gcc");
        gcc.current_dir(&client).args(["-w", "-I.", "-Iinclude"]).args(C_FLAGS);
        gcc.arg(&story).arg("zookeeper.jute.c").args(C_SOURCES.split_whitespace());
        gcc.args(["-lssl", "-lcrypto", "-lm", "-lpthread", "-o"]).arg(dir.join("story"));
        step::output(&mut gcc).context("cannot compile libzookeeper; install libssl-dev").map(drop)
    })?;
    Ok(Command::new(entry.join("story")))
}

/// Unpacks the upstream sources of Debian's `zookeeper` package into `dir`, and returns their root.
///
/// Most machines list no source repository, so we give `apt-get` a private list with the repository
/// of the binary package.
fn download_source(dir: &Path) -> Result<PathBuf> {
    let listing = step::output(Command::new("apt-cache").args(["madison", "libzookeeper-mt2"]))?;
    // The format of a line is `PACKAGE | VERSION | URL SUITE/COMPONENT ARCHITECTURE Packages`.
    let origin = listing.split('|').nth(2).and_then(|origin| origin.trim().split_once(' '));
    let (url, rest) = origin.context("apt does not know the package libzookeeper-mt2")?;
    let suite = rest.split(' ').next().unwrap_or(rest).replace('/', " ");
    fs::write(dir.join("sources.list"), format!("deb-src {url} {suite}\n"))?;
    fs::create_dir_all(dir.join("lists/partial"))?;
    let private = [
        ("Dir::Etc::SourceList", "sources.list"),
        ("Dir::Etc::SourceParts", "none"),
        ("Dir::State::Lists", "lists"),
        ("Dir::Cache", "."),
    ];
    let options = private.map(|(name, path)| format!("-o{name}={}", dir.join(path).display()));
    for action in [&["update"][..], &["source", "--download-only", "zookeeper"]] {
        step::output(Command::new("apt-get").current_dir(dir).args(&options).args(action))?;
    }
    let source = dir.join("source");
    fs::create_dir(&source)?;
    let mut paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    let archive = paths.find(|path| path.to_string_lossy().ends_with(".orig.tar.gz"));
    let mut tar = Command::new("tar");
    tar.current_dir(&source).args(["--strip-components=1", "-xf"]);
    step::output(tar.arg(archive.context("the source package has no .orig.tar.gz")?))?;
    Ok(source)
}
