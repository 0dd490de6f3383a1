//! Downloads third-party clients and servers, and builds programs that use them.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use pinfold_process::{ServerProcess, free_port};

use crate::build::installation::Installation;
use crate::build::{cache, debian, maven, node, workspace, zookeeper};
use crate::step;

/// The requirements for kazoo, the Python client for ZooKeeper.
pub const KAZOO: &str = include_str!("../../../conformance/clients/requirements.txt");

/// Returns the `usr` directory of Debian's build of the ZooKeeper C client, and its shared library.
fn zookeeper_mt() -> Result<(PathBuf, PathBuf)> {
    let packages = ["libzookeeper-mt-dev", "libzookeeper-mt2"];
    let usr = debian::unpack("libzookeeper-mt", &packages)?.join("usr");
    let library = debian::find_file(&usr.join("lib"), "libzookeeper_mt.so.2");
    Ok((usr, library.context("the Debian package has no libzookeeper_mt.so.2")?))
}

/// Compiles a C source file against the ZooKeeper C client and returns the program's path.
pub fn zookeeper_mt_program(source: &Path) -> Result<PathBuf> {
    step::require(&["gcc"])?;
    let (usr, library) = zookeeper_mt()?;
    let dir = workspace::debug_dir()?.join("c");
    fs_err::create_dir_all(&dir)?;
    let program = dir.join(source.file_stem().unwrap_or_default());
    let mut gcc = Command::new("gcc");
    gcc.args(["-O2", "-Wall", "-Wextra", "-DTHREADED"]).args(step::deny_warnings());
    gcc.arg("-I").arg(usr.join("include"));
    gcc.arg("-o").arg(&program).arg(source).arg(&library).arg("-lpthread");
    step::run(gcc.arg(format!("-Wl,-rpath,{}", library.parent().unwrap_or(&usr).display())))?;
    Ok(program)
}

/// Returns a directory with the jars of Apache Curator and its dependencies.
fn curator() -> Result<PathBuf> {
    let mut jars = zookeeper::release_jars(zookeeper::VERSION)?;
    jars.push(("org.apache.curator", "curator-recipes", "5.9.0"));
    maven::jars("curator-5.9.0", &jars)
}

/// Compiles a Java source file against Apache Curator and returns a command that runs `class`.
pub fn java_program(class: &str, source: &Path) -> Result<Command> {
    let jars = curator()?;
    let classes = maven::compile(&format!("java-{class}"), &[source.to_owned()], &jars)?;
    let mut command = pinfold_process::java();
    command.arg("-cp").arg(format!("{}/*:{}", jars.display(), classes.display()));
    command.args(["-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8", class]);
    Ok(command)
}

/// Returns a cached `node_modules` directory with the dependencies of `manifest`, which is the text
/// of a package.json. Their scripts do not run.
pub fn node_modules(name: &str, manifest: &str) -> Result<PathBuf> {
    step::require(node::TOOLS)?;
    let entry = cache::get_or_create(name, manifest, |dir| {
        eprintln!("downloading the npm packages for {name}");
        fs_err::write(dir.join("package.json"), manifest)?;
        step::run(node::npm(dir)?.args(["install", "--no-audit", "--no-fund", "--ignore-scripts"]))
    })?;
    Ok(entry.join("node_modules"))
}

/// A Redis server program in the cache.
pub struct Redis(Installation);

impl Redis {
    /// Fetches the newest release from conda-forge if micromamba is on the `PATH`, and Debian's
    /// release otherwise.
    pub fn newest() -> Result<Redis> {
        Installation::newest("redis", "redis-server=8.8.0", Redis::debian).map(Redis)
    }

    fn debian() -> Result<Installation> {
        // `redis-server` is a link to a program in redis-tools. The other two are its libraries.
        let packages = ["redis-server", "redis-tools", "libjemalloc2", "liblzf1"];
        let usr = debian::unpack("redis", &packages)?.join("usr");
        let library = debian::find_file(&usr.join("lib"), "libjemalloc.so.2")
            .context("the Debian package has no libjemalloc.so.2")?;
        Ok(Installation { programs: usr.join("bin"), libraries: library.with_file_name("") })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(self.0.programs.join("redis-server"));
        command.env("LD_LIBRARY_PATH", &self.0.libraries);
        command
    }

    /// Returns the version that the program reports, such as `8.8.0`.
    pub fn version(&self) -> Result<String> {
        let banner = step::output(self.command().arg("--version"))?;
        let version = banner.split_whitespace().find_map(|word| word.strip_prefix("v="));
        Ok(version.with_context(|| format!("no Redis version in {banner:?}"))?.to_owned())
    }

    /// Starts a server with the command-line `options` on a free loopback port, and waits until it
    /// accepts connections. The server keeps its data and its log in `dir`.
    pub fn start(&self, dir: &Path, options: &[&str]) -> Result<ServerProcess> {
        let port = free_port().to_string();
        let mut command = self.command();
        command.current_dir(dir).args(["--bind", "127.0.0.1", "--port", &port]).args(options);
        let address = format!("127.0.0.1:{port}");
        let mut redis = ServerProcess::spawn(&mut command, &address, &dir.join("redis.log"))?;
        redis.wait_until(|_| TcpStream::connect(&address).is_ok())?;
        Ok(redis)
    }
}

/// Starts Debian's Redis with its default settings. See [`Redis::start`].
pub fn start_redis(dir: &Path) -> Result<ServerProcess> {
    Redis(Redis::debian()?).start(dir, &[])
}

/// Starts nginx on a free loopback port with `directives` in its only `location` block, and waits
/// until it accepts connections. The server keeps its files in `dir`. If nginx is not on the
/// `PATH`, Debian's build is used.
pub fn start_nginx(dir: &Path, directives: &str) -> Result<ServerProcess> {
    let program = match step::find_on_path("nginx") {
        Some(program) => program,
        None => debian::unpack("nginx", &["nginx"])?.join("usr/sbin/nginx"),
    };
    let address = format!("127.0.0.1:{}", free_port());
    // The default locations of these directories are only writable by root.
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|name| format!("{name}_temp_path {name};")).concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\n\
         http {{ access_log off; {temporary}\n\
         server {{ listen {address}; location / {{ {directives} }} }} }}\n"
    );
    fs_err::create_dir_all(dir)?;
    fs_err::write(dir.join("nginx.conf"), config)?;
    let mut command = Command::new(program);
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(dir);
    let mut nginx = ServerProcess::spawn(&mut command, &address, &dir.join("nginx.log"))?;
    nginx.wait_until(|_| TcpStream::connect(&address).is_ok())?;
    Ok(nginx)
}
