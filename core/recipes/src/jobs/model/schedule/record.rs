//! The format of a schedule's znode, which is a one-line JSON header followed by the payload of its
//! jobs.

use bytes::Bytes;
use pinfold_client::{Error, Stat};
use serde::{Deserialize, Serialize};

use crate::base::payload::{check_size_limit, decode, encode};
use crate::jobs::model::options::TaskOptions;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::model::schedule::definition::{
    MAX_SCHEDULED_PAYLOAD, Overlap, ScheduleDefinition,
};
use crate::jobs::model::schedule::due::{MissedTimes, Plan, Timing};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobHead, UnknownFields, is_default};

/// The flag of a schedule with [`Overlap::Skip`].
///
/// Flags are stored in the submission ID of the job template, separated by spaces. Stored
/// schedules have no other field for them. The master replaces the ID in every job.
const SKIP_OVERLAP: &str = "skip-overlap";

/// The flag of a schedule that [`crate::Schedules::declare_definitions`] manages.
const DECLARED: &str = "declared";

/// The definition and current state of a schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduleStatus {
    /// The name of the schedule.
    pub name: String,
    /// The definition that was added under this name.
    pub schedule: ScheduleDefinition,
    /// Whether the schedule is paused. A paused schedule submits no jobs.
    pub is_paused: bool,
    /// The last due time for which a job was submitted, in milliseconds since the Unix epoch.
    /// `None` if there is none yet.
    pub last_ms: Option<i64>,
    /// The next due time, in milliseconds since the Unix epoch. It can be in the past if no master
    /// is running, and is `None` while the schedule is paused.
    pub next_ms: Option<i64>,
}

/// The header of a schedule's record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ScheduleHead {
    #[serde(flatten)]
    pub(crate) timing: Timing,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) missed: MissedTimes,
    /// The template for the header of each job. The submission ID and time are filled in for each
    /// job.
    #[serde(rename = "task")]
    pub(crate) job: JobHead,
    /// The starting point for computing due times, in milliseconds since the Unix epoch. If this
    /// field is absent, we use the modification time of the schedule's znode. That time comes from
    /// the servers' clock. Skipping a run moves this field to the run's due time.
    #[serde(rename = "since", default, skip_serializing_if = "is_default")]
    pub(crate) since_ms: i64,
    /// The last due time for which a job was submitted, or 0 if there is none.
    #[serde(rename = "last", default, skip_serializing_if = "is_default")]
    pub(crate) last_ms: i64,
    /// The UTC offset, in seconds, that the submitting master's time zone data gave for `last_ms`.
    #[serde(rename = "offset", default, skip_serializing_if = "is_default")]
    pub(crate) utc_offset_secs: Option<i32>,
    #[serde(rename = "paused", default, skip_serializing_if = "is_default")]
    pub(crate) is_paused: bool,
    /// The earlier job that a retry has revived, until a master has seen it finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retried: Option<CompactId>,
    #[serde(flatten)]
    unknown: UnknownFields,
}

/// The decoded contents of a schedule's znode.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ScheduleRecord {
    pub(crate) head: ScheduleHead,
    pub(crate) payload: Bytes,
}

impl ScheduleRecord {
    /// Validates a definition and returns its initial record.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with the name of the invalid field.
    pub(crate) fn new(definition: &ScheduleDefinition, now_ms: i64) -> Result<Self, Error> {
        let ScheduleDefinition { timing, missed, overlap, payload, options, .. } =
            definition.clone();
        options.check_schedulable()?;
        check_size_limit("the payload of a schedule", &payload, MAX_SCHEDULED_PAYLOAD)?;
        timing.check(now_ms)?;
        let id = if overlap == Overlap::Skip { SKIP_OVERLAP } else { "" }.to_owned();
        let job = JobHead { id, ..options.head(&payload, now_ms, MAX_SCHEDULED_PAYLOAD)? };
        let head = ScheduleHead {
            timing,
            missed,
            job,
            since_ms: 0,
            last_ms: 0,
            utc_offset_secs: None,
            is_paused: false,
            retried: None,
            unknown: UnknownFields::new(),
        };
        Ok(ScheduleRecord { head, payload })
    }

    /// Decodes and validates a schedule. The error describes why the record or its timing is
    /// invalid.
    pub(crate) fn read(data: &Bytes, stat: &Stat) -> Result<ScheduleRecord, String> {
        let (mut head, payload) = decode::<ScheduleHead>(data)?;
        // A flattened enum does not consume its fields, so they also appear among the unknown ones.
        head.unknown.retain(|field, _| !matches!(field.as_str(), "cron" | "zone" | "every_ms"));
        head.timing.due_times(0).map_err(|error| error.message().to_owned())?;
        if head.since_ms == 0 {
            head.since_ms = stat.mtime;
        }
        Ok(ScheduleRecord { head, payload })
    }

    pub(crate) fn data(&self) -> Bytes {
        encode(&self.head, &self.payload)
    }

    /// Returns the name of the task whose jobs the schedule submits.
    pub(crate) fn task(&self) -> &str {
        self.head.job.options.needs.task()
    }

    /// Returns `true` if both schedules submit the same arguments at the same times, with the same
    /// abilities, metadata and fairness key.
    pub(crate) fn has_same_runs(&self, other: &ScheduleRecord) -> bool {
        let [own, others] = [self, other].map(|record| &record.head.job.options);
        self.head.timing == other.head.timing
            && self.payload == other.payload
            && own.needs.abilities().eq(others.needs.abilities())
            && own.metadata == others.metadata
            && own.fairness_key == others.fairness_key
    }

    pub(crate) fn overlap(&self) -> Overlap {
        if self.has_flag(SKIP_OVERLAP) { Overlap::Skip } else { Overlap::Allow }
    }

    pub(crate) fn is_declared(&self) -> bool {
        self.has_flag(DECLARED)
    }

    pub(crate) fn mark_declared(&mut self) {
        let flags = &mut self.head.job.id;
        *flags = format!("{flags} {DECLARED}").trim_start().to_owned();
    }

    fn has_flag(&self, flag: &str) -> bool {
        self.head.job.id.split(' ').any(|stored| stored == flag)
    }

    /// Returns the work that is pending at `now_ms`. The plan is empty if the schedule is paused.
    pub(crate) fn plan(&self, now_ms: i64) -> Result<Plan, Error> {
        let ScheduleHead { timing, missed, since_ms, last_ms, utc_offset_secs, is_paused, .. } =
            &self.head;
        if *is_paused {
            return Ok(Plan { due: Vec::new(), next: None });
        }
        let times = timing.due_times(*since_ms)?;
        let covered_ms = times.covered_until(*last_ms, *utc_offset_secs).max(*since_ms);
        Ok(times.plan(covered_ms, now_ms, *missed))
    }

    /// Returns the first due time after the last one that was handled, or `None` if the schedule is
    /// paused.
    pub(crate) fn first_pending_ms(&self) -> Option<i64> {
        let ScheduleHead { timing, since_ms, last_ms, utc_offset_secs, is_paused, .. } = &self.head;
        if *is_paused {
            return None;
        }
        let times = timing.due_times(*since_ms).ok()?;
        times.after(times.covered_until(*last_ms, *utc_offset_secs).max(*since_ms))
    }

    /// Returns the latest time that the schedule has reached. The servers' clock shows an earlier
    /// time only if it was set back.
    pub(crate) fn reached_ms(&self) -> i64 {
        self.head.since_ms.max(self.head.last_ms)
    }

    /// Records that the job for `due` is submitted.
    pub(crate) fn mark_submitted(&mut self, due: i64) -> Result<(), Error> {
        self.head.utc_offset_secs = self.head.timing.due_times(self.head.since_ms)?.utc_offset(due);
        self.head.last_ms = due;
        Ok(())
    }

    /// Records that no job is submitted for `due`. The later due times stay the same.
    pub(crate) fn mark_skipped(&mut self, due: i64) {
        self.head.since_ms = due;
    }

    /// Forgets the due times after `time`, so that the schedule continues from there.
    pub(crate) fn restart(&mut self, time: i64) {
        self.head.since_ms = time;
        self.head.last_ms = 0;
        self.head.utc_offset_secs = None;
    }

    /// Returns this record as a replacement for `before`.
    ///
    /// The replacement inherits the last due time, the paused state and the unknown fields. If the
    /// timing is unchanged, it also keeps the same due times. The job's unknown options belong to
    /// its old definition, so they are kept only if its known options are unchanged.
    pub(crate) fn replacing(mut self, before: &ScheduleRecord) -> ScheduleRecord {
        let before = &before.head;
        let head = &mut self.head;
        head.is_paused = before.is_paused;
        head.retried = before.retried;
        head.unknown.clone_from(&before.unknown);
        head.job.unknown.clone_from(&before.job.unknown);
        if head.job != before.job {
            head.job.unknown.clear();
        }

        if head.timing == before.timing {
            head.since_ms = before.since_ms;
            head.utc_offset_secs = before.utc_offset_secs;
        } else {
            head.since_ms = 0;
            head.utc_offset_secs = None;
        }
        // If the clock was set back, `last_ms` can be in the future. We keep the value anyway.
        // Otherwise, the schedule could submit a second job for the same due time.
        head.last_ms = before.last_ms;
        self
    }

    pub(crate) fn status(self, name: String, now_ms: i64) -> ScheduleStatus {
        let next_ms =
            self.plan(now_ms).ok().and_then(|plan| plan.due.first().copied().or(plan.next));
        let overlap = self.overlap();
        let ScheduleHead { timing, missed, job, last_ms, is_paused, .. } = self.head;
        let mut options = TaskOptions::from_head(&job);
        if options.key.is_some() {
            options = options.key_until(KeyPolicy::SCHEDULED.until);
        }
        let schedule = ScheduleDefinition::new(&name, timing)
            .missed(missed)
            .overlap(overlap)
            .payload(self.payload)
            .options(options);
        ScheduleStatus {
            name,
            schedule,
            is_paused,
            last_ms: (last_ms != 0).then_some(last_ms),
            next_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::{assert_stored, one_line};

    fn read(line: &str, mtime: i64) -> ScheduleRecord {
        let data = Bytes::from(format!("{line}\npayload"));
        let stat = Stat { mtime, ..Stat::default() };
        ScheduleRecord::read(&data, &stat).expect("valid record")
    }

    #[test]
    fn record_omits_defaults_and_round_trips() {
        let lines = [
            r#"{"cron":"0 3 * * *","zone":"UTC","task":{"attempt":1}}"#,
            r#"{"every_ms":500,"missed":"all","task":{"attempt":1},"since":7,"paused":true}"#,
            // A later release may add fields.
            r#"{"every_ms":5000,"task":{"attempt":1,"mood":[2,null]},"colour":"red"}"#,
        ];
        for line in lines {
            let record = read(line, 0);
            assert_eq!(record.data(), format!("{line}\npayload"));
        }
    }

    #[test]
    fn due_times_start_at_the_modification_time() {
        let record = read(r#"{"every_ms":5000,"task":{"attempt":1}}"#, 20_000);
        assert_eq!(record.plan(26_000).expect("valid input").due, [25_000]);
        let paused = read(r#"{"every_ms":5000,"task":{"attempt":1},"paused":true}"#, 20_000);
        assert_eq!(paused.plan(26_000).expect("valid input"), Plan { due: vec![], next: None });
    }

    #[test]
    fn run_is_not_repeated_by_a_master_with_other_zone_data() {
        const HOUR: i64 = 3_600_000;
        // The other master's data puts the zone `offset` seconds ahead of ours.
        let next = |cron: &str, last: i64, offset: i32| {
            let timing = format!(r#""cron":"{cron}","zone":"UTC","since":1"#);
            let line =
                format!(r#"{{{timing},"task":{{"attempt":1}},"last":{last},"offset":{offset}}}"#);
            read(&line, 0).plan(last).expect("valid input").next.expect("a next due time")
        };
        assert_eq!(next("0 9 * * *", 8 * HOUR, 3_600), 33 * HOUR);
        assert_eq!(next("0 9 * * *", 10 * HOUR, -3_600), 33 * HOUR);
        assert_eq!(next("0 8,9 * * *", 7 * HOUR, 3_600), 9 * HOUR);
        assert_eq!(next("0 * * * *", 8 * HOUR, 3_600), 9 * HOUR);
        assert_eq!(next("0 * * * *", 8 * HOUR + HOUR / 2, 1_800), 10 * HOUR);
    }

    #[test]
    fn submission_records_the_utc_offset() {
        let mut record =
            read(r#"{"cron":"0 9 * * *","zone":"Asia/Tokyo","task":{"attempt":1}}"#, 1);
        record.mark_submitted(86_400_000).expect("valid input");
        assert_eq!(
            (record.head.last_ms, record.head.utc_offset_secs),
            (86_400_000, Some(9 * 3_600))
        );
    }

    #[test]
    fn replacement_restarts_due_times_only_if_timing_changes() {
        let before =
            r#"{"every_ms":5000,"task":{"attempt":1},"since":1000,"last":6000,"paused":true}"#;
        let before = read(before, 0);
        let same = r#"{"every_ms":5000,"task":{"attempt":1}}"#;
        let payload = Bytes::from_static(b"other");
        let other = ScheduleRecord { payload, ..read(same, 9_000) };
        let head = other.replacing(&before).head;
        assert_eq!((head.since_ms, head.last_ms, head.is_paused), (1_000, 6_000, true));
        let other = read(r#"{"every_ms":7000,"task":{"attempt":1}}"#, 9_000);
        let head = other.replacing(&before).head;
        assert_eq!((head.since_ms, head.last_ms, head.is_paused), (0, 6_000, true));
    }

    #[test]
    fn schedule_keeps_its_stored_form() {
        let head = ScheduleHead {
            timing: Timing::Cron { cron: "0 3 * * *".into(), zone: "UTC".into() },
            missed: MissedTimes::Skip,
            job: JobHead { attempt: 1, id: SKIP_OVERLAP.into(), ..JobHead::default() },
            since_ms: 2,
            last_ms: 3,
            utc_offset_secs: Some(4),
            is_paused: true,
            retried: CompactId::parse("t-01"),
            unknown: [("later".into(), 5.into())].into(),
        };
        let mut record = ScheduleRecord { head, payload: "payload".into() };
        record.mark_declared();
        let json = r#"{
            "cron":"0 3 * * *","zone":"UTC","missed":"skip",
            "task":{"attempt":1,"id":"skip-overlap declared"},
            "since":2,"last":3,"offset":4,"paused":true,"retried":"t-01","later":5
        }"#;
        assert_eq!(record.data(), one_line(json) + "\npayload");
        assert_eq!(read(&one_line(json), 0), record);

        assert_stored(&Timing::Every { every_ms: 500 }, r#"{"every_ms":500}"#);
        let missed = [MissedTimes::Once, MissedTimes::All, MissedTimes::Skip];
        assert_stored(&missed, r#"["once","all","skip"]"#);
    }
}
