//! Tests of the metrics for queues, disks and certificates.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Options};
use pinfold_recipes::{
    Failure, Master, MasterOptions, ScheduleDefinition, Schedules, TaskOptions, TaskQueue, Worker,
    WorkerOptions,
};
use pinfold_server::Server;
use pinfold_testkit::certificates::{Authority, write};
use pinfold_testkit::http::{get, request};
use pinfold_testkit::process::SUPER_DIGEST;
use pinfold_testkit::wait_for_async;

const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
const ADMIN: [(&str, &str); 2] = [("admin.enableServer", "true"), ("admin.serverPort", "0")];
const SUPER_USER: (&str, &str) = ("Authorization", "digest super:admin");
const HOUR: Duration = Duration::from_secs(3_600);

async fn serve(settings: &[(&str, &str)]) -> (Server, Client) {
    let common = [
        ("metricsProvider.className", PROMETHEUS),
        ("metricsProvider.httpHost", "127.0.0.1"),
        ("metricsProvider.httpPort", "0"),
        ("DigestAuthenticationProvider.superDigest", SUPER_DIGEST),
    ];
    let settings = common.iter().chain(settings);
    let builder =
        settings.fold(Server::builder(), |it, (key, value)| it.property(key, value).unwrap());
    let server = builder.start().unwrap();
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    (server, client)
}

fn scrape(server: &Server) -> String {
    get(server.metrics_address().unwrap(), "/metrics").unwrap().text()
}

fn value(text: &str, series: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

fn of_queue(text: &str, name: &str) -> Option<f64> {
    value(text, &format!("pinfold_queue_{name}{{queue=\"/q\"}}"))
}

async fn wait_until(server: &Server, is_expected: impl Fn(&str) -> bool) -> String {
    wait_for_async(async || {
        let text = scrape(server);
        if is_expected(&text) { Ok(text) } else { Err(format!("unexpected metrics:\n{text}")) }
    })
    .await
}

/// Waits until the metrics of the queue `/q` have the expected values.
async fn wait_for(server: &Server, expected: &[(&str, u32)]) -> String {
    let has =
        |text: &str, (name, value): &(&str, u32)| of_queue(text, name) == Some((*value).into());
    wait_until(server, |text| expected.iter().all(|line| has(text, line))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_metrics_follow_the_jobs_with_and_without_workers() {
    let (server, client) = serve(&[]).await;
    let queue = TaskQueue::new(client.clone(), "/q");
    queue.submit_with("".into(), TaskOptions::new().delay(HOUR)).await.unwrap();
    let text = wait_for(&server, &[("delayed_jobs", 1), ("due_jobs", 0), ("workers", 0)]).await;
    assert_eq!(of_queue(&text, "oldest_due_job_age_seconds"), Some(0.0));
    let tasks = queue.submit_many(vec!["".into(); 4]).await.unwrap();
    queue.cancel(&tasks[0], "").await.unwrap();
    let idle = [("due_jobs", 3), ("failed_jobs", 1), ("failures_total", 1), ("has_master", 0)];
    wait_for(&server, &idle).await;
    wait_until(&server, |text| of_queue(text, "oldest_due_job_age_seconds") > Some(0.0)).await;

    let other = Client::connect(Options::new(server.address())).await.unwrap();
    let worker = Worker::start(&other, "/q", WorkerOptions::new("w", 2)).await.unwrap();
    let master = Master::start(&client, "/q", MasterOptions::new("m")).await.unwrap();
    let busy = [("due_jobs", 1), ("running_jobs", 2), ("workers", 1), ("slots", 2)];
    assert_eq!(of_queue(&wait_for(&server, &busy).await, "has_master"), Some(1.0));

    // Without a master, the assignments of a dead worker stay where they are.
    master.stop().await.unwrap();
    server.expire_session(other.session().unwrap().id).unwrap();
    drop(worker);
    wait_for(&server, &[("due_jobs", 3), ("running_jobs", 0), ("workers", 0), ("slots", 0)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_of_a_paused_task_are_not_due() {
    let (server, client) = serve(&[]).await;
    let queue = TaskQueue::new(client, "/q");
    // This many need the count in the background.
    let submit = |_| queue.submit_with("".into(), TaskOptions::new().name("hook"));
    try_join_all((0..300).map(submit)).await.unwrap();
    wait_for(&server, &[("due_jobs", 300), ("paused_jobs", 0)]).await;
    queue.pause_task("hook").await.unwrap();
    let paused = [("paused_jobs", 300), ("due_jobs", 0), ("oldest_due_job_age_seconds", 0)];
    wait_for(&server, &paused).await;
    queue.resume_task("hook").await.unwrap();
    wait_for(&server, &[("due_jobs", 300), ("paused_jobs", 0)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_is_blocked_until_its_input_has_a_result() {
    let (server, client) = serve(&[]).await;
    let queue = TaskQueue::new(client, "/q");
    let input = queue.submit_with("".into(), TaskOptions::new()).await.unwrap();
    let claim = queue.claim("w").await.unwrap();
    // This many need the count in the background.
    let submit = |_| queue.submit_with("".into(), TaskOptions::new().after([input.as_str()]));
    try_join_all((0..300).map(submit)).await.unwrap();
    let blocked = [("blocked_jobs", 300), ("due_jobs", 0), ("oldest_due_job_age_seconds", 0)];
    wait_for(&server, &blocked).await;
    let finished = Instant::now();
    claim.complete("".into()).await.unwrap();
    let text = wait_for(&server, &[("blocked_jobs", 0), ("due_jobs", 300)]).await;
    let age = of_queue(&text, "oldest_due_job_age_seconds").unwrap();
    assert!(age < finished.elapsed().as_secs_f64() + 0.01, "{age} s includes the blocked time");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_backlog_is_counted_exactly_in_the_background() {
    let (server, client) = serve(&[]).await;
    let queue = TaskQueue::new(client, "/q");
    let submit = async |count, delay| {
        let options = TaskOptions::new().delay(delay);
        let submit = |_| queue.submit_with("".into(), options.clone());
        try_join_all((0..count).map(submit)).await.unwrap()
    };
    submit(400, HOUR).await;
    let hidden = submit(1, Duration::ZERO).await;
    submit(400, HOUR).await;
    let text = wait_for(&server, &[("due_jobs", 1), ("delayed_jobs", 800)]).await;
    assert!(of_queue(&text, "oldest_due_job_age_seconds") > Some(0.0));
    queue.cancel(&hidden[0], "").await.unwrap();
    wait_for(&server, &[("due_jobs", 0), ("oldest_due_job_age_seconds", 0)]).await;

    // No write marks the end of a delay.
    submit(5, Duration::from_millis(1_500)).await;
    wait_until(&server, |text| of_queue(text, "oldest_due_job_age_seconds") > Some(0.0)).await;
    wait_for(&server, &[("due_jobs", 5), ("delayed_jobs", 800)]).await;

    // A replacement changes a job's delay, but not the list of jobs.
    let keyed = TaskOptions::new().key("k").replace(true);
    queue.submit_with("".into(), keyed.clone().delay(HOUR)).await.unwrap();
    wait_for(&server, &[("due_jobs", 5), ("delayed_jobs", 801)]).await;
    queue.submit_with("".into(), keyed).await.unwrap();
    wait_for(&server, &[("due_jobs", 6), ("delayed_jobs", 800)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_names_are_bounded_escaped_and_only_shown_to_operators() {
    let (server, client) = serve(&[]).await;
    let odd = "/a\"} 1 \\".to_owned();
    let roots: Vec<_> = (0..10_000).map(|number| format!("/q{number}")).chain([odd]).collect();
    for roots in roots.chunks(500) {
        let znodes = |root| {
            ["", "/master", "/workers", "/tasks", "/assign"].map(|suffix| format!("{root}{suffix}"))
        };
        let create = |path| MultiOp::create(path, "", CreateMode::Persistent, &Acl::open_unsafe());
        client.multi(roots.iter().flat_map(znodes).map(create).collect()).await.unwrap();
    }
    let text = scrape(&server);
    assert_eq!(text.lines().filter(|line| line.contains("{queue=")).count(), 200 * 15);
    assert_eq!(value(&text, r#"pinfold_queue_due_jobs{queue="/a\"} 1 \\"}"#), Some(0.0));
    assert_eq!(value(&text, "pinfold_queues_omitted{reason=\"limit\"}"), Some(1.0));

    let remote = |credentials| {
        let headers = [("X-Forwarded-For", "10.0.0.9"), ("Authorization", credentials)];
        request(server.metrics_address().unwrap(), "GET", "/metrics", &headers, b"").unwrap().text()
    };
    assert!(remote("digest super:admin").contains("{queue="));
    let denied = remote("digest super:wrong");
    assert!(!denied.contains("{queue="));
    assert_eq!(value(&denied, "pinfold_queues_omitted{reason=\"access\"}"), Some(1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn token_shows_the_queues_and_grants_nothing_else() {
    let (server, client) = serve(&[ADMIN[0], ADMIN[1], ("pinfold.metricsToken", "s3cret")]).await;
    TaskQueue::new(client, "/q").submit_many(vec!["".into()]).await.unwrap();
    let remote = |address, path, credentials| {
        let headers = [("X-Forwarded-For", "10.0.0.9"), ("Authorization", credentials)];
        request(address, "GET", path, &headers, b"").unwrap()
    };
    let due = |credentials| {
        let reply = remote(server.metrics_address().unwrap(), "/metrics", credentials);
        of_queue(&reply.text(), "due_jobs")
    };
    assert_eq!(due("Bearer s3cret"), Some(1.0));
    assert_eq!(["Bearer s3cre", "Bearer s3crex", "Bearer ", "s3cret"].map(due), [None; 4]);
    let admin = server.admin_address().unwrap();
    for path in ["/commands/snapshot", "/commands/connections"] {
        assert_eq!(remote(admin, path, "Bearer s3cret").status, 401, "{path}");
    }
    let properties = get(admin, "/commands/system_properties").unwrap().text();
    assert!(properties.contains("metricsToken") && !properties.contains("s3cret"), "{properties}");
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_is_late_without_a_master_and_a_cancellation_is_no_failure() {
    const FAILURE: &str = "last_failure_timestamp_seconds";
    let (server, client) = serve(&[]).await;
    let queue = TaskQueue::new(client.clone(), "/q");
    let tasks = queue.submit_many(vec!["".into(); 2]).await.unwrap();
    queue.cancel(&tasks[0], "").await.unwrap();
    let schedules = Schedules::new(client, "/q");
    schedules.add(&ScheduleDefinition::every("often", Duration::from_secs(1))).await.unwrap();
    // A delay shows that a survey has run since the cancellation.
    let text =
        wait_until(&server, |text| of_queue(text, "schedule_delay_seconds") > Some(0.0)).await;
    assert_eq!(of_queue(&text, FAILURE), Some(0.0));

    schedules.pause("often").await.unwrap();
    queue.claim("w").await.unwrap().fail(Failure::fatal("broken")).await.unwrap();
    let text = wait_until(&server, |text| of_queue(text, FAILURE) > Some(1e9)).await;
    assert_eq!(of_queue(&text, "schedule_delay_seconds"), Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_restarts_the_counters_of_a_queue() {
    let (server, client) = serve(&ADMIN).await;
    let complete = async |client| {
        let queue = TaskQueue::new(client, "/q");
        queue.submit_many(vec!["".into()]).await.unwrap();
        queue.claim("w").await.unwrap().complete("".into()).await.unwrap();
    };
    complete(client.clone()).await;
    let admin = server.admin_address().unwrap();
    let image = request(admin, "GET", "/commands/snapshot", &[SUPER_USER], b"").unwrap().body;
    complete(client).await;
    wait_for(&server, &[("completions_total", 2)]).await;
    let restored = request(admin, "POST", "/commands/restore", &[SUPER_USER], &image).unwrap();
    assert_eq!(restored.status, 200, "{}", restored.text());
    assert_eq!(of_queue(&scrape(&server), "completions_total"), Some(0.0));
    complete(Client::connect(Options::new(server.address())).await.unwrap()).await;
    assert_eq!(of_queue(&scrape(&server), "completions_total"), Some(1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_a_restore_has_discarded_does_not_count_as_done() {
    let (server, client) = serve(&ADMIN).await;
    let queue = TaskQueue::new(client, "/q");
    let submit = async |queue: &TaskQueue, after| {
        queue.submit_with("".into(), pinfold_recipes::TaskOptions::new().after(after)).await
    };
    submit(&queue, None).await.unwrap();
    let admin = server.admin_address().unwrap();
    let image = request(admin, "GET", "/commands/snapshot", &[SUPER_USER], b"").unwrap().body;
    let discarded = submit(&queue, None).await.unwrap();
    let restored = request(admin, "POST", "/commands/restore", &[SUPER_USER], &image).unwrap();
    assert_eq!(restored.status, 200, "{}", restored.text());

    let queue =
        TaskQueue::new(Client::connect(Options::new(server.address())).await.unwrap(), "/q");
    submit(&queue, None).await.unwrap();
    let error = submit(&queue, Some(discarded)).await.unwrap_err();
    assert!(error.message().contains("does not exist"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_and_renewed_certificates_are_measured() {
    const EXPIRY: &str =
        "pinfold_certificate_expiry_timestamp_seconds{port=\"client\",position=\"1\"}";
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("CA");
    let store = write(dir.path(), "server.pem", &authority.issue_expired("old").pem());
    let (server, _client) = serve(&[
        ("client.portUnification", "true"),
        ("client.certReload", "true"),
        ("ssl.clientAuth", "none"),
        ("ssl.keyStore.location", store.to_str().unwrap()),
    ])
    .await;
    let text = wait_until(&server, |text| value(text, "pinfold_log_size_bytes") > Some(0.0)).await;
    let disk = |name| value(&text, &format!("pinfold_disk_{name}_bytes{{directory=\"data\"}}"));
    assert!(Some(0.0) < disk("free") && disk("free") < disk("size"), "{text}");
    assert_eq!(value(&text, EXPIRY), Some(978_307_200.0), "1 January 2001");
    write(dir.path(), "server.pem", &authority.issue("renewed").pem());
    wait_until(&server, |text| value(text, EXPIRY) > Some(2e9)).await;
}

#[test]
fn https_port_alone_or_http_port_minus_one_opens_no_plain_port() {
    let has_endpoint = |ports: &str| {
        let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        let text = format!("metricsProvider.className={class}\n{ports}");
        let mut config = pinfold_server::Config::parse(&text, "zoo.cfg").unwrap();
        (config.metrics.host, config.metrics.port) = ("127.0.0.1".to_owned(), 0);
        let builder = pinfold_server::Server::builder().config(config).listen("127.0.0.1:0");
        builder.temporary_data_dir().start().unwrap().metrics_address().is_some()
    };
    assert!(!has_endpoint("metricsProvider.httpsPort=7443"));
    assert!(has_endpoint("metricsProvider.httpsPort=7443\nmetricsProvider.httpPort=7000"));
    assert!(has_endpoint("metricsProvider.httpsPort=-1"));
    assert!(!has_endpoint("metricsProvider.httpPort=-1"));
    assert!(!has_endpoint("metricsProvider.httpPort=-1\nmetricsProvider.httpsPort=7443"));
    assert!(has_endpoint("metricsProvider.httpPort=-1\nmetricsProvider.httpPort=7000"));
}

#[test]
fn endpoint_of_a_server_without_a_zoo_cfg_uses_the_host_of_the_client_port() {
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let builder = pinfold_server::Server::builder().property("metricsProvider.className", class);
    let server =
        builder.unwrap().property("metricsProvider.httpPort", "0").unwrap().start().unwrap();
    let address = server.metrics_address().unwrap();
    assert!(address.starts_with("127.0.0.1:"), "{address}");
}
