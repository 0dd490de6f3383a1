//! Gives the same calls to the queue of the test modes and to a real queue, and compares the reply
//! to each call and the state of every job after it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error};
use pinfold_recipes::internal::inspect::{JobQuery, JobReader, JobSelection, JobView, PageRange};
use pinfold_recipes::internal::testing::{Agenda, MemoryQueue, Step};
use pinfold_recipes::internal::{HandlerOutcome, JobBatch};
use pinfold_recipes::{
    Assignment, Failure, JobId, KeyUntil, MAX_PAYLOAD, Master, TaskOptions, TaskQueue, Worker,
    WorkerOptions,
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::fixture::{Fixture, next_assignment, start_master, wait_until_elected};

/// A job, as its position in the order of creation. The two queues give it different IDs.
type Job = usize;

/// The ID that a submission has returned, and whether the job existed.
type Submitted = (String, bool);

#[derive(Clone, Debug, Default)]
struct Submit {
    options: TaskOptions,
    /// The key of each call in the batch. Without keys, there is one call.
    keys: Vec<&'static str>,
    /// Whether all calls have the same payload.
    are_identical: bool,
    outputs: Vec<Job>,
    /// Whether the job also accepts the failures of `outputs`.
    are_outcomes: bool,
    after: Vec<Job>,
}

#[derive(Clone, Copy, Debug)]
enum Ending {
    Return,
    ReturnTooMuch,
    ReturnOutput(Job),
    Fail,
    FailFatally,
    GiveBack,
    Decline { has_fallback: bool },
}

#[derive(Clone, Debug)]
enum Call {
    Submit(Box<Submit>),
    Start(Job),
    End(Job, Ending),
    Cancel(Job),
    Retry(Job),
    Forget(Job),
    /// Purges the jobs that have the task and the state of this one.
    Purge(Job),
    RetryFailed,
}

/// The IDs that one queue has given to the jobs.
#[derive(Default)]
struct Ids(Vec<JobId>);

impl Ids {
    fn job(&mut self, id: &str) -> Job {
        self.0.iter().position(|known| known.as_str() == id).unwrap_or_else(|| {
            self.0.push(JobId::parse(id).expect("a job ID"));
            self.0.len() - 1
        })
    }

    /// Replaces the IDs in a text with the positions of their jobs.
    fn anonymize(&self, text: &str) -> String {
        let replace =
            |text: String, (job, id): (Job, &JobId)| text.replace(id.as_str(), &format!("#{job}"));
        self.0.iter().enumerate().fold(text.to_owned(), replace)
    }

    fn reply(&mut self, reply: Result<Vec<Submitted>, Error>) -> Result<Vec<(Job, bool)>, String> {
        match reply {
            Ok(jobs) => Ok(jobs.iter().map(|(id, existed)| (self.job(id), *existed)).collect()),
            Err(error) => Err(format!("{:?}: {}", error.kind(), self.anonymize(error.message()))),
        }
    }

    /// Returns the fields of each job that depend on neither the time nor the worker.
    fn describe(&mut self, jobs: Vec<JobView>) -> BTreeMap<Job, Value> {
        let describe = |view: JobView| {
            let mut fields = json!(view);
            let job = self.job(fields["id"].as_str().expect("an ID"));
            let object = fields.as_object_mut().expect("an object");
            object.retain(|name, _| !name.ends_with("_ms") && name != "worker");
            // The reason for a rejected result ends with a znode path, which names the worker.
            fields["reason"] =
                json!(fields["reason"].as_str().and_then(|reason| reason.split(" [/").next()));
            fields["payload"] = json!(view.payload.as_deref().map(String::from_utf8_lossy));
            (job, serde_json::from_str(&self.anonymize(&fields.to_string())).expect("JSON"))
        };
        jobs.into_iter().map(describe).collect()
    }

    fn batch(&self, submit: &Submit, number: usize) -> Result<JobBatch, Error> {
        let id = |job: &Job| self.0[*job].clone();
        let inputs = (1..).map(|at| format!("/{at}")).zip(submit.outputs.iter().map(id));
        // Each submission has a task of its own, so that a worker can ask for a certain job.
        let options = submit.options.clone().name(format!("f{number}"));
        let options =
            if submit.are_outcomes { options.outcomes(inputs) } else { options.inputs(inputs) };
        let options = options.after(submit.after.iter().map(id)).initial_backoff(Duration::ZERO);
        let nulls = ",null".repeat(submit.outputs.len());
        let payload = |call| {
            let call = if submit.are_identical { 0 } else { call };
            Bytes::from(format!("[\"{number}.{call}\"{nulls}]"))
        };
        let keyed = submit.keys.iter().enumerate();
        let mut calls: Vec<_> =
            keyed.map(|(call, key)| (payload(call), options.clone().key(*key))).collect();
        if submit.keys.is_empty() {
            calls.push((payload(0), options));
        }
        JobBatch::new(calls)
    }

    fn outcome(&self, ending: Ending, number: usize) -> HandlerOutcome {
        let reason = format!("Error: {number}");
        let failed = |failure| HandlerOutcome::Failed {
            error_type: Some("billing.Declined".to_owned()),
            failure,
            trace: format!("trace {number}"),
            delay: None,
        };
        match ending {
            Ending::Return => HandlerOutcome::Done(number.to_string().into()),
            Ending::ReturnTooMuch => HandlerOutcome::Done(vec![b'1'; MAX_PAYLOAD + 1].into()),
            Ending::ReturnOutput(job) => HandlerOutcome::Forwarded(self.0[job].clone()),
            Ending::Fail => failed(Failure::from(reason)),
            Ending::FailFatally => failed(Failure::fatal(reason)),
            Ending::GiveBack => HandlerOutcome::GivenBack,
            Ending::Decline { has_fallback } => {
                HandlerOutcome::Declined { reason, fallback: has_fallback.then(|| "[0]".into()) }
            }
        }
    }
}

/// An attempt that has started in both queues.
struct Running {
    worker: Worker,
    assignment: Assignment,
    model_token: i64,
}

struct Queues {
    client: Client,
    root: String,
    real: TaskQueue,
    _master: Master,
    real_ids: Ids,
    model: MemoryQueue,
    model_ids: Ids,
    /// The jobs that the model has reported as ready since they last started.
    ready: BTreeSet<Job>,
    running: BTreeMap<Job, Running>,
    /// The jobs after the last call.
    jobs: BTreeMap<Job, Value>,
    history: Vec<Call>,
}

impl Queues {
    async fn start(fixture: &Fixture) -> Queues {
        let client = fixture.client().await;
        let root = fixture.root("model");
        let master = start_master(&client, &root, "m").await;
        wait_until_elected(&master).await;
        Queues {
            real: TaskQueue::new(client.clone(), &root),
            model: MemoryQueue::new(&root, true),
            _master: master,
            client,
            root,
            real_ids: Ids::default(),
            model_ids: Ids::default(),
            ready: BTreeSet::new(),
            running: BTreeMap::new(),
            jobs: BTreeMap::new(),
            history: Vec::new(),
        }
    }

    async fn apply(&mut self, call: Call) {
        self.history.push(call.clone());
        let agenda = &mut Agenda::default();
        let ids = |job: Job| (self.real_ids.0[job].clone(), self.model_ids.0[job].clone());
        let replies = match call {
            Call::Submit(submit) => return self.submit(&submit).await,
            Call::Start(job) => return self.start_attempt(job).await,
            Call::End(job, ending) => return self.end_attempt(job, ending).await,
            Call::Purge(job) => {
                let field = |name: &str| self.jobs[&job][name].as_str().expect("a string");
                let jobs = JobSelection::new(field("state").parse()).names([field("name")]);
                let model = self.model.purge_jobs(agenda, &jobs);
                self.ready.retain(|job| self.model.status(&self.model_ids.0[*job]).is_some());
                (self.real.purge_jobs(jobs).await.map(|real| real == model), true)
            }
            Call::RetryFailed => {
                let jobs = JobSelection::new("failed".parse());
                let model = self.model.retry_jobs(agenda, &jobs);
                (self.real.retry_jobs(&jobs).await.map(|real| real == model), true)
            }
            Call::Cancel(job) => {
                let (real, model) = ids(job);
                (self.real.cancel(&real, "no").await, self.model.cancel(agenda, &model, "no"))
            }
            Call::Retry(job) => {
                let (real, model) = ids(job);
                (self.real.retry(&real).await, self.model.retry(agenda, &model))
            }
            Call::Forget(job) => {
                let (real, model) = ids(job);
                (self.real.forget(&real).await, self.model.forget(&model))
            }
        };
        assert_eq!(replies.0.expect("a reply"), replies.1, "{:#?}", self.history);
        self.take_steps(agenda);
        self.compare().await;
    }

    async fn submit(&mut self, submit: &Submit) {
        let number = self.history.len();
        let agenda = &mut Agenda::default();
        let real = async { self.real_ids.batch(submit, number)?.find_or_submit(&self.real).await };
        let real = real
            .await
            .map(|jobs| jobs.iter().map(|job| (job.id.to_string(), job.existed)).collect());
        let model =
            self.model_ids.batch(submit, number).and_then(|batch| self.model.submit(agenda, batch));
        let model = model.map(|()| self.take_steps(agenda));
        assert_eq!(self.real_ids.reply(real), self.model_ids.reply(model), "{:#?}", self.history);
        self.compare().await;
    }

    /// Starts `job`, or another job of the same task if the master prefers that.
    async fn start_attempt(&mut self, job: Job) {
        let worker_id = format!("w{}", self.history.len());
        let options =
            WorkerOptions::new(&worker_id, 1).with_functions(self.jobs[&job]["name"].as_str());
        let worker = Worker::start(&self.client, &self.root, options).await.expect("a worker");
        let assignment = next_assignment(&worker).await;
        self.real.pause_worker(&worker_id).await.expect("pause the worker");
        let job = self.real_ids.job(assignment.task.as_str());
        assert!(self.ready.remove(&job), "#{job} was not ready: {:#?}", self.history);
        let attempt = self.model.start(&mut Agenda::default(), &self.model_ids.0[job]);
        let (attempt, payload) = attempt.expect("the model starts the job");
        let text = |payload: &[u8]| String::from_utf8_lossy(payload).into_owned();
        assert_eq!(
            (assignment.attempt, self.real_ids.anonymize(&text(&assignment.payload))),
            (attempt.attempt, self.model_ids.anonymize(&text(&payload))),
        );
        let running = Running { worker, assignment, model_token: attempt.token };
        self.running.insert(job, running);
        self.compare().await;
    }

    async fn end_attempt(&mut self, job: Job, ending: Ending) {
        let number = self.history.len();
        let agenda = &mut Agenda::default();
        let Running { worker, assignment, model_token } =
            self.running.remove(&job).expect("a running job");
        // The outcome of a cancelled job is rejected. The comparison shows what has been stored.
        drop(worker.host().finish(&assignment, self.real_ids.outcome(ending, number)).await);
        worker.stop().await.expect("stop the worker");
        let outcome = self.model_ids.outcome(ending, number);
        self.model.finish(agenda, &self.model_ids.0[job], model_token, outcome);
        if matches!(ending, Ending::GiveBack) {
            self.model.pause();
            self.model.resume(agenda);
        }
        self.take_steps(agenda);
        self.compare().await;
    }

    /// Takes the model's steps without running a job, and returns the jobs of a submission.
    fn take_steps(&mut self, agenda: &mut Agenda) -> Vec<Submitted> {
        let mut submitted = Vec::new();
        while let Some(step) = self.model.next_step(agenda) {
            match step {
                Step::Stored { job, .. } => {
                    self.model_ids.job(&job);
                }
                Step::Ready { job, .. } => {
                    self.ready.insert(self.model_ids.job(&job));
                }
                Step::Dead { job, .. } => {
                    self.ready.remove(&self.model_ids.job(&job));
                }
                Step::Submitted { jobs, existed } => {
                    submitted = jobs.into_iter().zip(existed).collect()
                }
            }
        }
        submitted
    }

    /// Waits until the master has brought the real queue into the state of the model.
    async fn compare(&mut self) {
        let all = JobQuery::default();
        let range = PageRange { after: None, is_descending: false, limit: 1_000 };
        let listed = self.model.jobs(&all, None, &range).expect("a valid range");
        self.jobs = self.model_ids.describe(listed);
        assert_eq!(Vec::from_iter(self.ready.clone()), self.in_state("waiting"), "ready jobs");
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            let reader = JobReader::open(&self.real).await.expect("open the queue");
            let real =
                self.real_ids.describe(reader.jobs(&all, &range).await.expect("list the jobs"));
            if real == self.jobs {
                break;
            }
            let differ = |job: &&Job| real.get(job) != self.jobs.get(job);
            let job = self.jobs.keys().chain(real.keys()).find(differ).expect("a difference");
            let real = real.get(job);
            let model = self.jobs.get(job);
            let history = &self.history;
            assert!(Instant::now() < deadline, "{history:#?}\nreal: {real:?}\nmodel: {model:?}");
            sleep(Duration::from_millis(5)).await;
        }
        for job in self.in_state("blocked") {
            let real = self.real.status(&self.real_ids.0[job]).await.expect("read the status");
            let model = self.model.status(&self.model_ids.0[job]);
            assert_eq!(
                real.map(|status| self.real_ids.anonymize(&status.waits_for)),
                model.map(|status| self.model_ids.anonymize(&status.waits_for)),
            );
        }
        for job in self.in_state("done") {
            let real = self.real.result(&self.real_ids.0[job]).await.expect("read the result");
            let model = self.model.result(&self.model_ids.0[job]);
            assert_eq!(Some(real.result), model.map(|(done, _)| done.result));
        }
    }

    fn in_state(&self, state: &str) -> Vec<Job> {
        self.jobs
            .iter()
            .filter(|(_, fields)| fields["state"] == state)
            .map(|(job, _)| *job)
            .collect()
    }

    /// Chooses a call whose outcome does not depend on the order in which the master works.
    fn random_call(&self, random: &mut fastrand::Rng) -> Option<Call> {
        let any = random.choice(0..self.model_ids.0.len());
        let is_kept_input = |job: &Job| {
            let id = json!(format!("#{job}"));
            let names = |other: &Value| {
                other["inputs"].as_array().is_some_and(|inputs| inputs.contains(&id))
            };
            self.in_state("done").contains(job) && self.jobs.values().any(names)
        };
        Some(match random.u8(0..20) {
            0..5 => Call::Submit(Box::new(self.random_submit(random, any))),
            5..10 => {
                // A cancelled attempt must end before the next one starts.
                let name = |job: &Job| self.jobs.get(job).map(|fields| &fields["name"]);
                let is_free = |job: &Job| self.running.keys().all(|other| name(other) != name(job));
                Call::Start(random.choice(self.in_state("waiting")).filter(is_free)?)
            }
            10..16 => {
                let ending = match random.u8(0..12) {
                    0..3 => Ending::Return,
                    3..6 => Ending::ReturnOutput(any?),
                    6..9 => Ending::Fail,
                    9 => Ending::FailFatally,
                    10 => Ending::GiveBack,
                    _ => Ending::Decline { has_fallback: random.bool() },
                };
                Call::End(*random.choice(self.running.keys())?, ending)
            }
            16 => Call::Cancel(any?),
            17 | 18 => Call::Retry(
                random.choice(self.in_state("failed")).filter(|_| random.bool()).or(any)?,
            ),
            _ => Call::Forget(any.filter(|job| !is_kept_input(job))?),
        })
    }

    fn random_submit(&self, random: &mut fastrand::Rng, input: Option<Job>) -> Submit {
        let mut submit = Submit { are_identical: random.bool(), ..Submit::default() };
        let mut options = TaskOptions::new().max_attempts(random.u32(1..3));
        if random.bool() {
            // The real queue creates the jobs with unused keys first, so one batch has one key.
            submit.keys = vec![if random.bool() { "a" } else { "b" }; random.usize(1..3)];
            let until = random.choice([KeyUntil::Started, KeyUntil::Finished, KeyUntil::Deleted]);
            options = until.into_iter().fold(options, TaskOptions::key_until);
            options = options.replace(random.u8(0..3) == 0);
        }
        match random.u8(0..4) {
            0 => submit.outputs.extend(input),
            1 => submit.after.extend(input),
            _ => {}
        }
        // If two jobs fail at once, the order of their `on_failure` jobs is not defined.
        if self.history.iter().filter(|call| matches!(call, Call::Submit(_))).count() == 2 {
            options = options.on_failure("alert").metadata([("request", "r1")]);
        }
        Submit { options, ..submit }
    }
}

fn submit(submit: Submit) -> Call {
    Call::Submit(Box::new(submit))
}

async fn run(calls: impl IntoIterator<Item = Call>) -> Vec<String> {
    let fixture = Fixture::start();
    let mut queues = Queues::start(&fixture).await;
    for call in calls {
        queues.apply(call).await;
    }
    let summary = |job: &Value| format!("{} {}", job["state"], job["reason"]).replace('"', "");
    queues.jobs.values().map(|job| summary(job).trim_end().to_owned()).collect()
}

/// `PINFOLD_MODEL_SEEDS` sets the number of sequences.
#[tokio::test]
async fn random_calls_have_the_same_outcomes() {
    let seeds =
        std::env::var("PINFOLD_MODEL_SEEDS").map_or(8, |count| count.parse().expect("a number"));
    let mut states = BTreeSet::new();
    for seed in 0..seeds {
        println!("seed {seed}");
        // A fixture has a time limit, which many sequences together would exceed.
        let fixture = Fixture::start();
        let mut queues = Queues::start(&fixture).await;
        let mut random = fastrand::Rng::with_seed(seed);
        while queues.history.len() < 50 {
            if let Some(call) = queues.random_call(&mut random) {
                queues.apply(call).await;
                states.extend(queues.jobs.values().map(|job| job["state"].to_string()));
            }
        }
    }
    assert_eq!(states.len(), 6, "every state but delayed must occur: {states:?}");
}

#[tokio::test]
async fn fan_in_fails_and_revives_alike() {
    let plain = || submit(Submit::default());
    let jobs = run([
        plain(),
        plain(),
        submit(Submit { outputs: vec![1, 0, 1], ..Submit::default() }),
        submit(Submit { after: vec![2], ..Submit::default() }),
        Call::Start(0),
        Call::End(0, Ending::Return),
        Call::Start(1),
        Call::End(1, Ending::ReturnTooMuch),
        Call::Retry(3),
        Call::Retry(1),
        Call::Start(1),
        Call::End(1, Ending::Return),
        Call::Start(2),
        Call::End(2, Ending::ReturnOutput(3)),
    ]);
    let cycle = "the returned output of #3 would close a cycle, because it depends on #2";
    let failed = [format!("failed {cycle}"), format!("failed input #2 failed: {cycle}")];
    assert_eq!(jobs.await[2..], failed);
}

#[tokio::test]
async fn outcomes_block_and_release_alike() {
    let plain = || submit(Submit::default());
    let jobs = run([
        plain(),
        plain(),
        submit(Submit { outputs: vec![0, 1], are_outcomes: true, ..Submit::default() }),
        Call::Cancel(0),
        Call::Retry(0),
        Call::Start(1),
        Call::End(1, Ending::FailFatally),
        Call::Start(0),
        Call::End(0, Ending::Return),
        Call::Start(2),
        Call::End(2, Ending::Return),
    ]);
    assert_eq!(jobs.await[2], "done");
}

#[tokio::test]
async fn purges_and_bulk_retries_affect_dependents_alike() {
    let after = |job| submit(Submit { after: vec![job], ..Submit::default() });
    let keyed = || submit(Submit { keys: vec!["a"], ..Submit::default() });
    let jobs = run([
        keyed(),
        after(0),
        after(1),
        Call::Start(0),
        Call::End(0, Ending::FailFatally),
        Call::RetryFailed,
        Call::Purge(1),
        Call::Start(0),
        Call::Purge(0),
        Call::End(0, Ending::Return),
        keyed(),
        after(3),
        Call::Purge(3),
        Call::Purge(2),
        keyed(),
    ]);
    let jobs = jobs.await;
    assert!(jobs[0].starts_with("failed input #3"), "{jobs:?}");
    assert_eq!(jobs[1..], ["waiting"]);
}

#[tokio::test]
async fn batches_are_merged_and_rejected_alike() {
    let keyed = |options, keys: &[_], are_identical| {
        submit(Submit { options, keys: keys.to_vec(), are_identical, ..Submit::default() })
    };
    let replace = || TaskOptions::new().replace(true);
    let jobs = run([
        keyed(TaskOptions::new(), &["a", "b", "a"], false),
        keyed(TaskOptions::new(), &["a", "b", "a"], true),
        keyed(replace(), &["b", "c", "b"], false),
        keyed(replace(), &[], false),
        keyed(TaskOptions::new(), &["d", ""], false),
        keyed(TaskOptions::new().backoff_jitter(2.0), &[], false),
        Call::Cancel(0),
        Call::Forget(0),
        submit(Submit { after: vec![0], ..Submit::default() }),
        submit(Submit { after: vec![0], keys: vec!["c"], ..Submit::default() }),
    ]);
    assert_eq!(jobs.await, ["waiting", "waiting"]);
}
