//! The options that decide what a submission does if its idempotence key is in use.

/// How long an idempotence key makes a submission return the job that has the key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyUntil {
    /// Until the job's first attempt starts.
    Started,
    /// Until the job has a result or a dead letter.
    Finished,
    /// Until the job's result or dead letter is deleted. A dead letter holds the key for no longer
    /// than a result would have been kept.
    #[default]
    Deleted,
}

impl KeyUntil {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            KeyUntil::Started => "started",
            KeyUntil::Finished => "finished",
            KeyUntil::Deleted => "deleted",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<KeyUntil> {
        let all = [KeyUntil::Started, KeyUntil::Finished, KeyUntil::Deleted];
        all.into_iter().find(|until| until.as_str() == name)
    }
}

/// The options of one submitted job that apply if its key exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyPolicy {
    pub(crate) until: KeyUntil,
    pub(crate) replaces: bool,
}

/// How far the job that has a key has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HolderStage {
    /// No attempt has counted yet.
    Unstarted,
    Started,
    Finished,
}

/// The effect of a submission on the job that already has its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyDecision {
    /// It returns that job unchanged.
    Keep,
    /// It overwrites that job, which keeps its ID.
    Replace,
    /// It creates a new job, which then has the key.
    TakeOver,
}

impl KeyPolicy {
    /// The policy of a schedule's jobs.
    pub(crate) const SCHEDULED: KeyPolicy =
        KeyPolicy { until: KeyUntil::Finished, replaces: false };

    pub(crate) fn decide(self, holder: HolderStage) -> KeyDecision {
        match (holder, self.until) {
            (HolderStage::Unstarted, _) if self.replaces => KeyDecision::Replace,
            (HolderStage::Started | HolderStage::Finished, KeyUntil::Started)
            | (HolderStage::Finished, KeyUntil::Finished) => KeyDecision::TakeOver,
            _ => KeyDecision::Keep,
        }
    }
}
