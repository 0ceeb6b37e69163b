//! Renders what would happen to a service with `failover` if its host failed now.

use routes::types::FailoverOutlook;
use scheduler_admission::Context;
use scheduler_admission::json::timestamp;
use scheduler_core::model::Service;
use scheduler_core::volumes::failover::{
    Protection, host_name, is_requested, protected, protection,
};
use scheduler_core::volumes::units::units;

/// Returns one outlook for each lease of a service.
pub(super) fn outlooks(context: Context<'_>, service: &Service) -> Vec<FailoverOutlook> {
    if !is_requested(service) {
        return Vec::new();
    }
    let (state, view) = (context.state, context.view);
    let units = units(state, view.cluster);
    let all = protected(state, &units);
    let own = all.iter().filter(|own| own.services().any(|it| it.id == service.id));
    let outlooks = own.map(|own| {
        let host = own.unit.agent().map(|agent| host_name(view, agent).to_string());
        let index = own.unit.parts.iter().find_map(|part| part.index);
        let blocked = |cause: &str| FailoverOutlook {
            index,
            host: host.clone(),
            blocked: Some(cause.to_owned()),
            ..FailoverOutlook::default()
        };
        match protection((state, view), (&units, &all), own) {
            Protection::Ready(ready) => FailoverOutlook {
                index,
                host: host.clone(),
                successor: Some(host_name(view, ready.target).to_string()),
                saved_at: Some(timestamp(ready.backup.at)),
                loss_seconds: Some(
                    ready.stopped_at.min(view.now).since_ms(ready.backup.at).div_ceil(1000),
                ),
                blocked: None,
            },
            Protection::Blocked(cause) => blocked(&cause),
            Protection::Transferring => blocked("its volumes are being moved or restored"),
            Protection::Stopped => blocked("it is stopped"),
        }
    });
    outlooks.collect()
}
