//! The findings on [`Confirm::degrading`] without sentinels: whether it can degrade.

use super::{Facts, Finding};
use crate::{Confirm, proto::Census};

const SUBJECT: &str = "replication";

pub(super) fn examine(
    facts: &Facts,
    confirm: Confirm,
    census: Census,
    findings: &mut Vec<Finding>,
) {
    let all = confirm.required();
    if let Census::Unknown(reason) = census {
        let (cause, remedy) = reason.explained();
        let reason =
            format!("`confirm` cannot degrade, so a dead replica stops all locks: {cause}");
        findings.push(Finding::warning(SUBJECT, reason, remedy));
    }
    if let Some(minimum) = facts.min_replicas.filter(|minimum| *minimum > 0) {
        let reason = format!(
            "the server refuses all writes with fewer replicas than {minimum}, even if `confirm` \
             degrades: `min-replicas-to-write` is {minimum}"
        );
        let finding = if minimum >= all.into() { Finding::warning } else { Finding::notice };
        findings.push(finding(
            SUBJECT,
            reason,
            "set `min-replicas-to-write 0` to go on without replicas",
        ));
    }
}
