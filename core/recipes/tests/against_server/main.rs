//! Integration tests of the recipes against a real server. They form a single binary, so that the
//! server is linked only once.
//!
//! The tests use an embedded server unless `PINFOLD_TEST_HOSTS` names an external one.

mod access_control;
mod app;
mod bad_input;
mod client_limits;
mod fixture;
mod order;
mod outage;
mod parked;
mod root_path;
mod runtimes;
mod warnings;
mod watchdog;

mod data {
    mod cache;
    mod copies;
    mod counter;
    mod group;
    mod owners;
    mod partition_ownership;
    mod partition_run;
    mod partitioner;
    mod persistent_node;
    mod tree;
    mod watch;
}

mod lock {
    mod barrier;
    mod closing;
    mod election;
    mod foreign;
    mod latency;
    mod lock;
    mod long_queue;
    mod observer;
    mod removal;
    mod run;
    mod watch_limit;
}

mod queue {
    mod locking_queue;
    mod queue;
}

mod jobs {
    mod batches;
    mod cancellation;
    mod capacity;
    mod claim;
    mod clock;
    mod controls;
    mod definitions;
    mod deployments;
    mod failures;
    mod full_server;
    mod handler;
    mod idempotence;
    mod limits;
    mod master_worker;
    mod memory_queue;
    mod options;
    mod outbox;
    mod pause;
    mod progress;
    mod provide;
    mod queue;
    mod retention;
    mod schedule;
    mod schedules;
    mod selection;
    mod shared_tokens;
    mod slow_link;
    mod status;
    mod stopping;
    mod submission;
    mod succession;
    mod waiting;
    mod workflows;
}

pinfold_testkit::process::remove_production_variables!();
