//! Warns at startup about secrets that anonymous clients can read.

use protocol::access::{Action, Rights};

use super::{Access, Permissions, Realm};

impl Access {
    /// Logs each kind of sensitive data that a client can read without credentials.
    pub(crate) fn warn_of_exposure(&self) {
        for (data, remedy) in self.exposure() {
            tracing::warn!("any client that can connect can {data}; to prevent this, {remedy}");
        }
    }

    fn exposure(&self) -> Vec<(&'static str, &'static str)> {
        // A module's policy is unknown.
        if self.authorizer.is_some() {
            return Vec::new();
        }
        let anonymous = Permissions(Rights::new(self.security.acls(), None));
        let mut exposed = Vec::new();
        if !self.requires(Realm::Scheduler) && anonymous.may_any(Action::RunTasks) {
            exposed.push((
                "run commands on every agent",
                "set --credentials and --authenticate-frameworks, or create the cluster with `mesolith init`",
            ));
        }
        if self.security.connect_options().credential.is_none()
            && !self.requires_any()
            && anonymous.may(Action::ChangeQuorum, None)
            && anonymous.can_view_all()
        {
            exposed.push((
                "download the whole journal, including task secrets, from /backup",
                "set --credential",
            ));
        }
        if !self.requires(Realm::ReadOnly) && anonymous.may_all(Action::AccessSandboxes) {
            exposed.push((
                "read sandbox files through this master",
                "set --credentials and --authenticate-http-readonly, or restrict access_sandboxes in --acls",
            ));
        }
        exposed
    }
}
