//! The findings on [`Confirm::degrading`] without sentinels: whether it can degrade.

use super::{Facts, Finding, remedy::set};
use crate::{Confirm, proto::Census};

const SUBJECT: &str = "replication";

pub(super) fn examine(
    facts: &Facts,
    confirm: Confirm,
    census: Census,
    findings: &mut Vec<Finding>,
) {
    if let Census::Unknown(reason) = census {
        let (cause, remedy) = reason.explained();
        let reason =
            format!("`confirm` cannot degrade, so a dead replica stops all locks: {cause}");
        findings.push(Finding::warning(SUBJECT, reason, remedy));
    }
    findings.extend(minimum(facts, confirm));
}

/// Reports a server that needs replicas, although the client would go on without them.
fn minimum(facts: &Facts, confirm: Confirm) -> Option<Finding> {
    let minimum = facts.min_replicas.filter(|minimum| *minimum > 0)?;
    let reason = format!(
        "the server refuses all writes with fewer replicas than {minimum}, even if `confirm` \
         degrades: `min-replicas-to-write` is {minimum}"
    );
    let finding =
        if minimum >= confirm.required().into() { Finding::warning } else { Finding::notice };
    Some(finding(SUBJECT, reason, set("`min-replicas-to-write 0`")))
}
