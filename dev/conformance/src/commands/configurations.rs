//! `cargo x conformance configurations`: starts both servers on published zoo.cfg files.

use std::collections::BTreeMap;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use xtask::build::maven::{self, Jar};
use xtask::build::server::ServerArgs;
use xtask::build::{workspace, zookeeper};
use xtask::step::{self, Steps};

use crate::configurations::comparison::{AcceptedDifference, Mismatch, compare};
use crate::configurations::instance::Instance;
use crate::configurations::probe::{ServerProgram, probe};
use crate::configurations::sample::{self, Sample};
use crate::configurations::stores::Stores;
use crate::servers::{can_run_zookeeper, temp_dir};

const DIR: &str = "dev/conformance/configurations";

/// The samples for `--quick`, chosen to be as different from each other as possible.
const QUICK: &[&str] = &[
    "access-copied-lines",
    "access-prefix",
    "access-regenerated",
    "access-revocation-later",
    "access-trust-store",
    "bitnami-auth",
    "bookkeeper",
    "docker-compose",
    "druid",
    "hbase",
    "nixos",
    "zookeeper-secure",
];

/// The jars of ZooKeeper's full distribution. We need them because some samples enable the
/// Prometheus metrics provider. The provider's version is 3.9.4, because Maven Central does not
/// have it for the reference release.
const JARS: &[Jar] = &[
    ("org.apache.zookeeper", "zookeeper", zookeeper::VERSION),
    ("org.apache.zookeeper", "zookeeper-prometheus-metrics", "3.9.4"),
    ("org.eclipse.jetty", "jetty-servlet", "9.4.58.v20250814"),
    ("com.fasterxml.jackson.core", "jackson-databind", "2.15.2"),
    ("io.dropwizard.metrics", "metrics-core", "4.1.12.1"),
    ("org.xerial.snappy", "snappy-java", "1.1.10.5"),
    ("org.slf4j", "slf4j-simple", "2.0.13"),
    zookeeper::NETTY[0],
    zookeeper::NETTY[1],
];

/// Start Pinfold and Apache ZooKeeper on published zoo.cfg files, and compare the settings that
/// they report and the clients that they admit
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Test only the sample with this name
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Test only a small, varied subset of the samples
    #[arg(long, conflicts_with = "only")]
    quick: bool,
    /// Print the differences as one line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if !can_run_zookeeper("the zoo.cfg samples") {
        return Ok(());
    }
    let dir = workspace::root().join(DIR);
    let mut samples = sample::load_all(&dir)?;
    samples.retain(|sample| match &args.only {
        Some(name) => sample.name == *name,
        None => !args.quick || QUICK.contains(&&*sample.name),
    });
    ensure!(!samples.is_empty(), "no sample in {DIR}/samples.txt has the requested name");
    let accepted =
        fs::read_to_string(dir.join("accepted.txt")).context("cannot read accepted.txt")?;
    let accepted = AcceptedDifference::parse_all(&accepted).context("invalid accepted.txt")?;
    let pinfold = ServerProgram::Pinfold(args.server.program()?);
    let jars = maven::jars(&format!("zookeeper-{}-whole", zookeeper::VERSION), JARS)?;
    let zookeeper = ServerProgram::ZooKeeper(jars);
    let mismatches = run_samples(&samples, &accepted, &zookeeper, &pinfold)?;
    if args.json {
        println!("{}", serde_json::to_string(&mismatches)?)
    } else {
        print_summary(&mismatches)
    }
    if args.only.is_none() && !args.quick {
        // An unused entry in `accepted.txt` is not an error, because the differences can vary
        // between runs. Some of them appear only if a particular server wins the first election.
        for entry in accepted.iter().filter(|entry| !mismatches.iter().any(|m| entry.covers(m))) {
            eprintln!("unused entry in accepted.txt: {}", entry.reason);
        }
    }
    let unexpected = mismatches.iter().filter(|mismatch| mismatch.reason.is_none()).count();
    let expected = mismatches.len() - unexpected;
    println!("{} samples: {expected} accepted differences, {unexpected} unexpected", samples.len());
    ensure!(
        unexpected == 0,
        "found {unexpected} unexpected differences; list deliberate ones in {DIR}/accepted.txt"
    );
    Ok(())
}

/// Starts each sample on both servers concurrently and returns all differences.
fn run_samples(
    samples: &[Sample],
    accepted: &[AcceptedDifference],
    zookeeper: &ServerProgram,
    pinfold: &ServerProgram,
) -> Result<Vec<Mismatch>> {
    let dir = temp_dir()?;
    let stores = Stores::generate(dir.path())?;
    let mut steps = Steps::new(samples.len());
    let mut all = Vec::new();
    for sample in samples {
        steps.next(&sample.name);
        let observe = |program: &ServerProgram, name: &str| {
            let instances = Instance::for_sample(sample, &dir.path().join(name));
            instances.iter().try_for_each(|instance| instance.write_files(&stores))?;
            probe(program, sample, &instances, &stores)
                .with_context(|| format!("sample {}", sample.name))
        };
        let (expected, actual) = thread::scope(|scope| {
            let expected = scope.spawn(|| observe(zookeeper, "zookeeper"));
            let actual = observe(pinfold, "pinfold");
            anyhow::Ok((expected.join().expect("the ZooKeeper probe panicked")?, actual?))
        })?;
        if expected.len() == 1 {
            eprintln!("Apache ZooKeeper rejects this sample: {:?}", expected.values());
        }
        if let Some(clients) = &sample.admitted {
            // Otherwise, a sample whose clients cannot connect at all would show no difference.
            let admitted = expected.get(&("admits".to_owned(), 1));
            let name = &sample.name;
            ensure!(
                admitted == Some(clients),
                "{name}: ZooKeeper admits {admitted:?}, not {clients}"
            );
        }
        let mismatches = compare(&sample.name, &expected, &actual, accepted);
        let passed = mismatches.iter().all(|mismatch| mismatch.reason.is_some());
        step::count(usize::from(passed), usize::from(!passed));
        all.extend(mismatches);
    }
    Ok(all)
}

/// Prints each distinct difference with the samples that show it. Unexpected differences come last.
fn print_summary(mismatches: &[Mismatch]) {
    let mut groups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for Mismatch { sample, item, zookeeper, pinfold, reason, .. } in mismatches {
        let key = (reason.is_none(), item, zookeeper, pinfold, reason);
        groups.entry(key).or_default().push(sample);
    }
    for ((_, item, zookeeper, pinfold, reason), samples) in groups {
        let reason = reason.as_deref().unwrap_or("UNEXPECTED");
        println!("{item}: {reason}\n  zookeeper  {zookeeper}\n  pinfold    {pinfold}");
        println!("  samples    {}", samples.join(", "));
    }
}
