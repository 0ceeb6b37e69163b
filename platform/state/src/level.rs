//! Keeps what earlier releases cannot read out of the journal, until all masters are upgraded.

use std::sync::Arc;

use crate::people::Addresses;
use crate::{Event, Rejection, audit, backups, ingress, namespaces, network, nodes, people};

impl backups::Event {
    fn at_level_6(self) -> Result<Option<Self>, Rejection> {
        Ok(Some(match self {
            Self::CatalogCompared { .. }
            | Self::RepositoryClaimed { .. }
            | Self::RepositoryLost { .. } => {
                return Ok(None);
            }
            Self::BackupsConfigured { mut policy, keeps_catalog } => {
                let storage = std::mem::take(&mut Arc::make_mut(&mut policy).storage);
                if storage.deletion != backups::Deletion::Shared {
                    let cause = "append-only storage requires feature level 7; finish upgrading the masters";
                    return Err(Rejection::Conflict(cause.into()));
                }
                Self::BackupsConfigured { policy, keeps_catalog }
            }
            Self::BackupTaken { number, mut backup } => {
                Arc::make_mut(&mut backup).details = backups::Details::default();
                Self::BackupTaken { number, backup }
            }
            other => other,
        }))
    }
}

impl Event {
    /// Returns what to record instead at feature level 6, which is what release 0.4.0 would have done.
    pub fn at_level_6(self) -> Result<Option<Self>, Rejection> {
        Ok(Some(match self {
            Self::Conditions(_) | Self::Usage(_) => return Ok(None),
            Self::Webhooks(crate::webhooks::Event::WebhookSet { subscription, .. })
                if subscription.requires_level_7() =>
            {
                let cause = "notifications of outages and conditions, formats and links require feature level 7; \
                             finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            Self::Logs(crate::logs::Event::LogShippingConfigured {
                headers_secret: Some(_),
                ..
            }) => {
                let cause = "headers for log shipping require feature level 7; finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            Self::Namespaces(
                namespaces::Event::PortGrantChanged { .. }
                | namespaces::Event::NamespaceIsolationChanged { .. },
            ) => {
                let cause = "granted ports and isolation require feature level 7; finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            Self::Failover(_) => {
                let cause = "failover requires feature level 7; finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            Self::Restores(_) => {
                let cause =
                    "drills and kept copies require feature level 7; finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            Self::Backups(crate::backups::Event::TransferStarted { transfer, .. })
                if matches!(transfer.source, crate::backups::Source::Kept { .. }) =>
            {
                let cause =
                    "restoring a kept copy requires feature level 7; finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            Self::Backups(event) => return Ok(event.at_level_6()?.map(Self::Backups)),
            Self::Audit(audit::Event::AccessGranted { access, count, .. }) => {
                audit::Event::AccessGranted { access, count, command: None }.into()
            }
            Self::Projects(_) => {
                let cause =
                    "a project's record requires feature level 7; finish upgrading the masters";
                return Err(Rejection::Conflict(cause.into()));
            }
            other => other,
        }))
    }

    /// Returns what to record instead at feature level 5, which is what release 0.3.0 would have done.
    pub fn at_level_5(self) -> Result<Option<Self>, Rejection> {
        let requires = |what: &str| {
            Err(Rejection::Conflict(format!(
                "{what} requires feature level 6; finish upgrading the masters"
            )))
        };
        Ok(Some(match self {
            Self::Audit(_)
            | Self::People(people::Event::SubjectBound { .. })
            | Self::Ingress(ingress::Event::CertificateRenewalScheduled { .. }) => return Ok(None),
            Self::People(people::Event::SsoConfigured { sso: Some(mut sso) }) => {
                if sso.addresses == Addresses::Any {
                    return requires("trusting unverified addresses");
                }
                Arc::make_mut(&mut sso).addresses = Addresses::Undisputed;
                people::Event::SsoConfigured { sso: Some(sso) }.into()
            }
            Self::Ingress(ingress::Event::AcmeConfigured { acme: Some(acme) })
                if acme.profile.is_some() =>
            {
                return requires("a profile");
            }
            Self::Ingress(ingress::Event::CertificateOrderDeferred { host, failure }) => {
                ingress::Event::CertificateOrderFailed { host, failure }.into()
            }
            Self::Ingress(ingress::Event::CertificateRetired { host }) => {
                ingress::Event::CertificateDeleted { host }.into()
            }
            Self::Logs(_) => return requires("log shipping"),
            Self::Nodes(nodes::Event::NodeChanged { name, node }) => {
                nodes::Event::NodeJoined { name, node, token: None }.into()
            }
            Self::Network(network::Event::NetworkConfigured { settings })
                if settings.mtu.is_some() =>
            {
                return requires("an MTU");
            }
            Self::Backups(_) => return requires("a backup or a move of volumes"),
            other => other,
        }))
    }
}
