//! The routes of tokens, nodes, keys, the network, the ingress, backups, images, and the relays to agents.

use backup::api as backups;
use identity::api as auth;
use images::api::{Images, Push, Pushed};
use ingress::api::{Acme, Assignment, Overview, Settings, Upload};
use network::explain::{self, Configuration, Explanation};
use pki::api as nodes;
use protocol::access::Action::ChangeQuorum;
use serde_json::Value;
use task_logs::api as logs;

use crate::endpoint::Raw;
use crate::route::Permission::{Acl, Administrator, Member, Public, User};
use crate::route::{LARGE, SMALL, STREAMED};
use crate::types::{Conditions, Empty, Keys};

routes! {
    "/";

    /// Describe all routes
    DESCRIPTION = GET "api/openapi.json", () => Value, Member, SMALL, Safe;

    /// List the ways to sign in
    METHODS = GET "api/auth/methods", () => auth::Methods, Public, SMALL, Safe;
    /// Show the client's principal and memberships
    WHOAMI = GET "api/auth/whoami", () => auth::Identity, User, SMALL, Safe;
    /// List the client's tokens or, for an administrator, all
    TOKENS = GET "api/auth/tokens", () => auth::Tokens, User, SMALL, Safe;
    /// Create a token, as an administrator also for another principal
    CREATE_TOKEN = POST "api/auth/tokens", auth::NewToken => auth::CreatedToken, User, SMALL, Rejected;
    /// Revoke a token, and those that were created with it
    REVOKE_TOKEN = DELETE "api/auth/tokens/{token}", () => auth::Tokens, User, SMALL, Safe;
    /// Revoke all tokens of a principal
    REVOKE_TOKENS = DELETE "api/auth/tokens" [principal], () => auth::Tokens, User, SMALL, Safe;
    /// Exchange a password or a token for a session
    OPEN_SESSION = POST "api/auth/sessions", () => auth::CreatedToken, User, SMALL, Repeated;
    /// Revoke the token of the request
    LOGOUT = POST "api/auth/logout", () => Empty, User, SMALL, Safe;
    /// Show the settings of single sign-on
    SSO = GET "api/auth/sso", () => auth::SsoSettings, Administrator, SMALL, Safe;
    /// Configure single sign-on
    CONFIGURE_SSO = PUT "api/auth/sso", auth::SsoSettings => auth::SsoSettings, Administrator, SMALL, Safe;
    /// Turn single sign-on off
    REMOVE_SSO = DELETE "api/auth/sso", () => Empty, Administrator, SMALL, Safe;
    /// Free a principal of single sign-on, or all, for another account
    FORGET_SUBJECTS = DELETE "api/auth/sso/subjects" [principal, all], () => Empty, Administrator, SMALL, Safe;
    /// Start the authorization code flow
    START_SSO = POST "api/auth/sso/start", auth::Start => auth::Authorization, Public, SMALL, Safe;
    /// Exchange an authorization code for a session
    FINISH_SSO = POST "api/auth/sso/finish", auth::Finish => auth::CreatedToken, Public, SMALL, Safe;
    /// Start the device flow
    START_DEVICE = POST "api/auth/sso/device", () => auth::Device, Public, SMALL, Repeated;
    /// Exchange a confirmed device code for a session
    POLL_DEVICE = POST "api/auth/sso/poll", auth::Poll => auth::Polled, Public, SMALL, Safe;

    /// Show the CA and the masters
    AUTHORITY = GET "enroll/authority", () => nodes::Cluster, Public, SMALL, Safe;
    /// Become a node, with a join token, and the host's key in the TLS handshake
    JOIN = POST "enroll/join", nodes::Join => nodes::Cluster, Public, SMALL, Safe;
    /// Wait for a new certificate or CA, with the node's key in the TLS handshake
    RENEW = POST "enroll/renew", nodes::Renew => nodes::Cluster, Public, SMALL, Safe;
    /// Change a node's address, names or role, with its key in the TLS handshake
    CHANGE_NODE = POST "enroll/change", nodes::Change => nodes::Cluster, Public, SMALL, Safe;
    /// Remove a node, with its key in the TLS handshake
    LEAVE = POST "enroll/leave", nodes::Leave => nodes::Cluster, Public, SMALL, Safe;
    /// List the nodes
    NODES = GET "nodes", () => nodes::Nodes, Acl(ChangeQuorum), SMALL, Safe;
    /// Remove a node
    REMOVE_NODE = POST "nodes/remove", nodes::Remove => nodes::Nodes, Acl(ChangeQuorum), SMALL, Safe;
    /// Replace the CA, with `from_generation` only once
    ROTATE_CA = POST "nodes/rotate-ca", nodes::Rotate => nodes::Nodes, Acl(ChangeQuorum), SMALL, Repeated;
    /// List the valid join tokens
    JOIN_TOKENS = GET "nodes/tokens", () => Vec<nodes::TokenInfo>, Acl(ChangeQuorum), SMALL, Safe;
    /// Create a join token, which can add a master
    CREATE_JOIN_TOKEN = POST "nodes/tokens", nodes::NewToken => nodes::TokenInfo, Acl(ChangeQuorum), SMALL, Rejected;
    /// Revoke a join token
    REVOKE_JOIN_TOKEN = POST "nodes/tokens/revoke", nodes::Revoke => Vec<nodes::TokenInfo>, Acl(ChangeQuorum), SMALL, Safe;

    /// List the encryption keys, without their values
    KEYS = GET "keys", () => Keys, Administrator, SMALL, Safe;
    /// Activate a new key, and seal every value with it
    ROTATE_KEY = POST "keys/rotate", () => Keys, Administrator, SMALL, Repeated;
    /// Add the keys of an export
    IMPORT_KEYS = POST "keys/import", Raw => Keys, Administrator, LARGE, Safe;

    /// List what the agents observe of their hosts
    HOSTS = GET "api/hosts" [name], () => Vec<host_record::ObservedHost>, Administrator, SMALL, Safe;

    /// Show the cluster network
    NETWORK = GET "api/network" [brief], () => explain::Overview, Member, SMALL, Safe;
    /// Turn the network on, or change its settings
    CONFIGURE_NETWORK = PUT "api/network", Configuration => (), Administrator, SMALL, Safe;
    /// Check whether a service or job can connect to another
    EXPLAIN_CONNECTION = GET "api/network/explain" [from, to], () => Explanation, Member, SMALL, Safe;

    /// Show the ingress, or its part about one service
    INGRESS = GET "api/ingress" [service], () => Overview, Member, SMALL, Safe;
    /// Change the settings of the ingress
    CONFIGURE_INGRESS = PUT "api/ingress/settings", Settings => (), Administrator, SMALL, Safe;
    /// Order certificates from an ACME server
    ENABLE_ACME = PUT "api/ingress/acme", Acme => (), Administrator, SMALL, Safe;
    /// Stop ordering certificates
    DISABLE_ACME = DELETE "api/ingress/acme", () => (), Administrator, SMALL, Safe;
    /// Reserve a host name for a namespace
    ASSIGN_HOST = PUT "api/ingress/hosts/{host}", Assignment => (), Administrator, SMALL, Safe;
    /// Release a host name that no service routes
    RELEASE_HOST = DELETE "api/ingress/hosts/{host}", () => (), Administrator, SMALL, Safe;
    /// Upload the certificate of a host name
    UPLOAD_CERTIFICATE = PUT "api/ingress/certificates/{host}", Upload => (), Member, SMALL, Safe;
    /// Delete the certificate of a host name
    DELETE_CERTIFICATE = DELETE "api/ingress/certificates/{host}", () => (), Member, SMALL, Safe;
    /// Order the certificate of a host name now
    RENEW_CERTIFICATE = POST "api/ingress/renewals/{host}", () => (), Member, SMALL, Repeated;

    /// Show the backups of volumes, and the moves and restores. `stored` checks that the repository has each backup
    BACKUPS = GET "api/backups" [path, stored], () => backups::Overview, Member, SMALL, Safe;
    /// Turn backups on, or change their settings
    ENABLE_BACKUPS = PUT "api/backups/settings", backups::Settings => (), Administrator, SMALL, Safe;
    /// Take no further backups
    DISABLE_BACKUPS = DELETE "api/backups/settings", () => (), Administrator, SMALL, Safe;
    /// Show the recovery key. The audit log records that
    RECOVERY_KEY = GET "api/backups/key", () => backups::RecoveryKey, Administrator, SMALL, Safe;
    /// List the access that the confirmation of a restore of the masters would accept
    RESTORED_ACCESS = GET "api/backups/restored-access", () => backups::RestoredAccess, Administrator, SMALL, Safe;
    /// Back up volumes or the whole cluster now
    REQUEST_BACKUP = POST "api/backups/requests", backups::Selection => backups::Started, Member, SMALL, Repeated;
    /// Cancel the running and waiting backups of volumes
    CANCEL_BACKUP = POST "api/backups/cancellations", backups::Selection => (), Member, SMALL, Repeated;
    /// Restore volumes from their backups
    RESTORE_VOLUMES = POST "api/backups/restores" [plan], backups::Selection => backups::Started, Member, SMALL, Repeated;
    /// Read one file or directory of a volume's backup as a tar archive
    BACKUP_FILES = GET "api/backups/files" [volume, file, at, snapshot, parents, attributes], () => Raw, Member, SMALL, Safe;
    /// Extract the newest backups of volumes on trial
    REQUEST_DRILL = POST "api/backups/drills", backups::Selection => backups::Started, Administrator, SMALL, Repeated;
    /// List the copies of volumes that agents keep after restores and moves
    KEPT_COPIES = GET "api/backups/copies" [path], () => backup::kept::KeptCopies, Member, SMALL, Safe;
    /// Put kept copies in the place of their volumes, or undo the latest restore
    RESTORE_KEPT_COPIES = POST "api/backups/reinstatements" [plan], backup::kept::Reinstatement => backups::Started,
        Member, SMALL, Repeated;
    /// Delete a kept copy
    DELETE_KEPT_COPY = DELETE "api/backups/copies/{copy}", () => (), Member, SMALL, Safe;
    /// Start to move the next volumes away from a host
    MOVE_VOLUMES_AWAY = POST "api/backups/moves", backups::Move => backups::Started, Administrator, SMALL, Safe;
    /// Cancel a move or a restore that has not changed its volumes yet
    CANCEL_TRANSFER = DELETE "api/backups/transfers/{number}", () => (), Member, SMALL, Safe;

    /// List the current problems, and with `all` the recent ones too
    CONDITIONS = GET "api/conditions" [all], () => Conditions, Member, SMALL, Safe;

    /// Show the history of CPU, memory, disk, OOM kills and requests
    USAGE = GET "api/usage" [name, host, since, until, last, points, by], () => task_samples::api::Usage, Member, SMALL, Safe;

    /// Read a page of the lines of services and jobs, or of their requests
    LOGS = POST "api/logs", logs::Query => logs::Page, Member, 1 << 20, Safe;
    /// Stream a newline whenever a query may have new lines, for at most 30 seconds
    LOG_CHANGES = POST "api/logs/changes", logs::Query => Raw, Member, 1 << 20, Safe;
    /// Show where agents ship the logs, and their problems with that
    LOG_SHIPPING = GET "api/logs/shipping", () => logs::Shipping, Administrator, SMALL, Safe;
    /// Ship the logs by OTLP or syslog
    SHIP_LOGS = PUT "api/logs/shipping", logs::Destination => (), Administrator, SMALL, Safe;
    /// Stop shipping the logs
    STOP_LOG_SHIPPING = DELETE "api/logs/shipping", () => (), Administrator, SMALL, Safe;

    /// List the pushed images
    IMAGES = GET "api/images", () => Images, Member, SMALL, Safe;
    /// Name an image, or list the blobs that it lacks
    PUSH_IMAGE = PUT "api/images/names/{image}", Push => Pushed, Member, LARGE, Safe;
    /// Remove the name of an image
    REMOVE_IMAGE = DELETE "api/images/names/{image}", () => (), Member, SMALL, Safe;
    /// Upload a layer or a config
    UPLOAD_BLOB = PUT "api/images/blobs/{namespace}/{blob}", Raw => (), Member, STREAMED, Safe;

    /// Check that the client can reach a task through this master
    PROBE_TASK = GET "api/tasks/{framework}/{task}" [access], () => Value, Member, SMALL, Safe;
    /// Relay a call of the agent API about a task; an input stream has no size limit
    CALL_AGENT = POST "api/tasks/{framework}/{task}/agent", Raw => Raw, Member, LARGE, Repeated;
    /// Download files of the sandboxes of a task, and of further tasks on its agent, as a tar archive
    ARCHIVE_SANDBOXES = POST "api/tasks/{framework}/{task}/archive", Raw => Raw, Member, 1 << 20, Safe;
    /// Relay a connection to a port of a task
    FORWARD_PORT = POST "api/tasks/{framework}/{task}/port-forward" [port], Raw => Raw, Member, STREAMED, Repeated;
    /// Download a volume as a tar archive
    EXPORT_VOLUME = GET "api/volumes/{agent}/export" [role, id, live], () => Raw, Member, SMALL, Safe;
    /// Extract a tar archive into a volume
    IMPORT_VOLUME = POST "api/volumes/{agent}/import" [role, id, replace], Raw => Raw, Member, STREAMED, Repeated;
    /// Keep a copy of a file or directory of a volume, and return its id
    KEEP_FILES = POST "api/volumes/{agent}/keep" [role, id, file], () => Raw, Member, SMALL, Repeated;
    /// Check that the client can reach a volume through this master
    PROBE_VOLUME = GET "api/volumes/{agent}" [role, id, access], () => Value, Member, SMALL, Safe;
}
