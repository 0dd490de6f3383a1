//! Downloads jars from Maven Central into the cache, and compiles Java sources against them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use crate::build::cache;
use crate::step;

/// The Maven coordinates of a jar: group, artifact and version.
pub type Jar = (&'static str, &'static str, &'static str);

/// The programs that are needed to download and run jars.
pub(crate) const TOOLS: &[&str] = &["java", "mvn"];

/// Excludes ZooKeeper's logging back ends, which would add lines to the output that tests compare.
const EXCLUDE_LOGGING: &str = "\
    <exclusion><groupId>ch.qos.logback</groupId><artifactId>*</artifactId></exclusion>\
    <exclusion><groupId>org.slf4j</groupId><artifactId>slf4j-log4j12</artifactId></exclusion>";

/// Returns the reason why jars cannot be downloaded or run, or `None` if they can.
pub fn unavailable_reason() -> Option<String> {
    step::require(TOOLS).err().map(|error| error.to_string())
}

/// Returns a directory with `jars` and their dependencies, downloading them on first use.
pub fn jars(name: &str, jars: &[Jar]) -> Result<PathBuf> {
    step::require(TOOLS)?;
    let pom = pom(jars, "");
    let entry = cache::get_or_create(name, &pom, |dir| {
        eprintln!("downloading {name} and its dependencies from Maven Central");
        fs::write(dir.join("pom.xml"), &pom)?;
        let mut maven = command(dir);
        maven.args(["-q", "-B", "dependency:copy-dependencies"]);
        step::output(maven.args(["-DoutputDirectory=lib", "-DincludeScope=runtime"])).map(drop)
    })?;
    Ok(entry.join("lib"))
}

/// Returns a Maven command that runs in `dir`.
fn command(dir: &Path) -> Command {
    let mut command = Command::new("mvn");
    if std::env::var_os("MAVEN_OPTS").is_none() {
        command.env("MAVEN_OPTS", pinfold_process::SHORT_LIVED_JVM.join(" "));
    }
    command.current_dir(dir);
    command
}

/// Returns a non-interactive Maven command that runs in `dir`, and keeps its downloads in the local
/// repository `repository`.
pub(crate) fn batch(dir: &Path, repository: &Path) -> Command {
    let mut command = command(dir);
    command.args(["--batch-mode", "--no-transfer-progress"]);
    command.arg(format!("-Dmaven.repo.local={}", repository.display()));
    command
}

/// Compiles `sources` against the jars in the directory `jars`, and returns the class directory.
pub fn compile(name: &str, sources: &[PathBuf], jars: &Path) -> Result<PathBuf> {
    step::require(&["javac"])?;
    let key = sources.iter().map(fs::read_to_string).collect::<Result<String, _>>()?;
    let entry = cache::get_or_create(name, &key, |dir| {
        let mut compiler = Command::new("javac");
        compiler.args(["-Xlint:all,-processing,-classfile", "-encoding", "UTF-8"]);
        compiler.args(step::deny_warnings());
        compiler.arg("-cp").arg(jars.join("*")).arg("-d").arg(dir.join("classes"));
        step::output(compiler.args(sources)).map(drop)
    })?;
    Ok(entry.join("classes"))
}

/// Returns a pom.xml that depends on `jars` and contains the additional elements in `extra`.
pub(super) fn pom(jars: &[Jar], extra: &str) -> String {
    let mut dependencies = String::new();
    for (group, artifact, version) in jars {
        let exclusions = if *artifact == "zookeeper" { EXCLUDE_LOGGING } else { "" };
        dependencies.push_str(&format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version><exclusions>{exclusions}</exclusions></dependency>\n"
        ));
    }
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n\
         <modelVersion>4.0.0</modelVersion>\n\
         <groupId>pinfold</groupId><artifactId>oracle</artifactId><version>1</version>\n\
         {extra}<dependencies>\n{dependencies}</dependencies>\n</project>\n"
    )
}
