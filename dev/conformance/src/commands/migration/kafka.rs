//! Tests that a Kafka broker keeps running while its ZooKeeper is replaced with Pinfold.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pinfold_testkit::{ServerProcess, free_port};
use xtask::build::maven::{self, Jar};
use xtask::build::{workspace, zookeeper};
use xtask::step;

use super::convert;

/// Kafka 3.9 is the last release series that supports ZooKeeper.
const JARS: &[Jar] = &[
    ("org.apache.kafka", "kafka_2.13", "3.9.1"),
    ("org.apache.kafka", "kafka-tools", "3.9.1"),
    ("org.slf4j", "slf4j-nop", "1.7.36"),
];

/// Checks that existing topics and messages survive the migration, and that new ones can be added.
pub(super) fn run() -> Result<String> {
    let jars = maven::jars("kafka-3.9.1", JARS)?;
    let mut source = zookeeper::start()?;
    let (address, dir) = (source.server.address().to_owned(), source.folder.path());
    let broker = Broker::start(jars, dir.join("kafka"), &address)?;
    broker.create_topic("before", "one\ntwo\n")?;
    source.server.kill();
    let imported = convert("import", &dir.join("data"), &dir.join("pinfold"))?;
    // The broker is not restarted, so Pinfold must listen on ZooKeeper's port.
    let port = address.parse::<std::net::SocketAddr>()?.port();
    let pinfold = ServerProcess::pinfold(&workspace::server_binary()?, &dir.join("pinfold"), port)?;
    broker.create_topic("after", "three\n")?;
    for (topic, expected) in [("before", "one\ntwo\n"), ("after", "three\n")] {
        let actual = broker.consume(topic, expected.lines().count())?;
        ensure!(actual == expected, "topic {topic} contains {actual:?}, expected {expected:?}");
    }
    drop((broker, pinfold));
    Ok(format!("Kafka 3.9.1 kept its topics: {imported}"))
}

struct Broker {
    process: ServerProcess,
    jars: PathBuf,
    dir: PathBuf,
}

impl Broker {
    /// Starts the broker without waiting for it. Kafka's tools retry until it accepts connections.
    fn start(jars: PathBuf, dir: PathBuf, zookeeper: &str) -> Result<Broker> {
        fs::create_dir_all(&dir).context("cannot create the broker's directory")?;
        let address = format!("127.0.0.1:{}", free_port());
        let settings = format!(
            "broker.id=1\nlisteners=PLAINTEXT://{address}\nlog.dirs={}/log\n\
             zookeeper.connect={zookeeper}\noffsets.topic.replication.factor=1\n\
             offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n",
            dir.display()
        );
        let file = dir.join("server.properties");
        fs::write(&file, settings).context("cannot write server.properties")?;
        let mut command = java(&jars, "kafka.Kafka");
        let process = ServerProcess::spawn(command.arg(file), &address, &dir.join("server.log"))?;
        Ok(Broker { process, jars, dir })
    }

    /// Returns the command that runs one of Kafka's tools on `topic`.
    fn tool(&self, class: &str, topic: &str) -> Command {
        let mut command = java(&self.jars, class);
        command.args(["--bootstrap-server", self.process.address(), "--topic", topic]);
        command
    }

    /// Creates `topic` and publishes each line of `messages` to it.
    fn create_topic(&self, topic: &str, messages: &str) -> Result<()> {
        step::output(self.tool("org.apache.kafka.tools.TopicCommand", topic).arg("--create"))?;
        let input = self.dir.join("messages");
        fs::write(&input, messages).context("cannot write the producer's input")?;
        let mut producer = self.tool("kafka.tools.ConsoleProducer", topic);
        step::output(producer.stdin(File::open(input)?)).map(drop)
    }

    fn consume(&self, topic: &str, count: usize) -> Result<String> {
        let mut command = self.tool("org.apache.kafka.tools.consumer.ConsoleConsumer", topic);
        command.args(["--from-beginning", "--timeout-ms", "30000"]);
        step::output(command.args(["--max-messages", &count.to_string()]))
    }
}

fn java(jars: &Path, class: &str) -> Command {
    let mut command = pinfold_testkit::process::java();
    command.args(["-Xmx256m", "-cp", &format!("{}/*", jars.display()), class]);
    command
}
