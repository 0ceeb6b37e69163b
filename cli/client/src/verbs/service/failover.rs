//! Describes what would happen to a service with `failover` if its host failed now.

use std::time::Duration;

use routes::types::FailoverOutlook;

/// Returns one line, which is empty for a service without the setting.
pub(super) fn describe(outlooks: &[FailoverOutlook]) -> String {
    let described = outlooks.iter().map(|outlook| {
        let label = outlook.index.filter(|_| outlooks.len() > 1);
        let label = label.map_or_default(|index| format!("instance {index}: "));
        match (&outlook.successor, outlook.loss_seconds) {
            (Some(successor), Some(seconds)) => format!(
                "{label}to {successor}, losing the last {} of writes if {} failed now",
                humantime::format_duration(Duration::from_secs(seconds)),
                outlook.host.as_deref().unwrap_or("its host")
            ),
            _ => format!("{label}not possible: {}", outlook.blocked.as_deref().unwrap_or_default()),
        }
    });
    described.collect::<Vec<_>>().join("; ").replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_instance_has_its_successor_and_loss_or_its_obstacle() {
        let ready = FailoverOutlook {
            index: Some(0),
            host: Some("a".into()),
            successor: Some("b".into()),
            loss_seconds: Some(130),
            ..FailoverOutlook::default()
        };
        let blocked = FailoverOutlook {
            index: Some(1),
            blocked: Some("x".into()),
            ..FailoverOutlook::default()
        };
        assert_eq!(describe(&[]), "");
        assert_eq!(
            describe(&[ready, blocked]),
            "instance 0: to b, losing the last 2m 10s of writes if a failed now; instance 1: not possible: x"
        );
    }
}
