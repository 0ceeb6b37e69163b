//! The directory with a node's key, its certificates and the masters' addresses.
//!
//! A host's master and agent share it, so every file is replaced atomically.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use durable_file::Writer;
use rcgen::{KeyPair, PublicKeyData};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::api::Cluster;
use crate::authority::{Authority, Subject};
use crate::certificate::{Leaf, Role};
use crate::clock::Time;
use crate::encoding::{hex, random};

const KEY: &str = "node.key";
const CERTIFICATE: &str = "node.pem";
const TRUSTED: &str = "ca.pem";
const MASTERS: &str = "masters";
const PROFILE: &str = "node.json";
/// Signs executors' tokens.
const EXECUTOR_KEY: &str = "executors.key";
/// Only on masters.
const AUTHORITY: &str = "authority.json";
const ADMINISTRATOR: &str = "admin.pem";
const REMOVALS: &str = "removed.json";

/// How `init` or `join` has set up a host. It is written last, so a directory that has it is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent stored setting")]
pub struct Profile {
    /// The node.
    pub node: Subject,
    /// Whether `init` made it, so that its master forms the quorum instead of joining one.
    pub is_founder: bool,
    /// Whether the daemons listen only on the node's address.
    pub binds_ip: bool,
    /// The host's own address, if the node's is that of a NAT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_ip: Option<IpAddr>,
    /// Identifies the hardware on which the daemons last started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// The master's port.
    pub port: u16,
    /// The agent's port, unless the host runs only a master.
    pub agent_port: Option<u16>,
    /// Further flags of the master.
    pub master_flags: Vec<String>,
    /// Further flags of the agent.
    pub agent_flags: Vec<String>,
    /// Whether the agent offers the host's GPUs. Without it, containers keep their access to the host's devices.
    #[serde(default)]
    pub finds_gpus: bool,
    /// Whether `init` has printed the first join tokens.
    pub is_announced: bool,
}

/// A node's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDir(PathBuf);

impl NodeDir {
    /// Names the directory without accessing it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Returns its path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the path of the node's private key.
    pub fn key_file(&self) -> PathBuf {
        self.0.join(KEY)
    }

    /// Returns the path of the node's certificate and its chain.
    pub fn certificate_file(&self) -> PathBuf {
        self.0.join(CERTIFICATE)
    }

    /// Returns the path of the trusted CAs.
    pub fn trusted_file(&self) -> PathBuf {
        self.0.join(TRUSTED)
    }

    /// Returns the path of the first administrator's certificate and key, which only masters have.
    pub fn administrator_file(&self) -> PathBuf {
        self.0.join(ADMINISTRATOR)
    }

    /// Returns the path of the key that signs executors' tokens.
    pub fn executor_key_file(&self) -> PathBuf {
        self.0.join(EXECUTOR_KEY)
    }

    /// Creates the directory and the node's keys, unless they exist.
    pub fn create(&self) -> Result<(), Error> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        created.map_err(|error| Error::Write(self.0.clone(), error))?;
        if !self.key_file().exists() {
            self.write(EXECUTOR_KEY, &hex(&random::<32>()))?;
            self.write(KEY, &KeyPair::generate()?.serialize_pem())?;
        }
        Ok(())
    }

    /// Reads how the host was set up, if it was.
    pub fn profile(&self) -> Result<Option<Profile>, Error> {
        self.read_json(PROFILE)
    }

    /// Stores how the host is set up.
    pub fn set_profile(&self, profile: &Profile) -> Result<(), Error> {
        self.write_json(PROFILE, profile)
    }

    /// Reads the masters' addresses, one per line.
    pub fn masters(&self) -> Result<Vec<String>, Error> {
        Ok(self.read(MASTERS)?.split_whitespace().map(str::to_owned).collect())
    }

    /// Stores the masters' addresses.
    pub fn set_masters(&self, masters: &[String]) -> Result<(), Error> {
        self.write(MASTERS, &(masters.join("\n") + "\n"))
    }

    /// Reads the trusted CAs.
    pub fn trusted(&self) -> Result<String, Error> {
        self.read(TRUSTED)
    }

    /// Also trusts a CA, until the leader sends the current ones.
    pub(crate) fn trust(&self, certificate: &str) -> Result<(), Error> {
        let trusted = self.trusted()?;
        if trusted.contains(certificate) {
            return Ok(());
        }
        self.write(TRUSTED, &(trusted + certificate))
    }

    /// Deletes what only a master may have.
    pub fn forget_authority(&self) -> Result<(), Error> {
        [AUTHORITY, ADMINISTRATOR].map(|it| self.0.join(it)).into_iter().try_for_each(|path| {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(Error::Write(path, error))
                }
                _ => Ok(()),
            }
        })
    }

    /// Reads the node's certificate and its chain.
    pub fn certificate(&self) -> Result<String, Error> {
        self.read(CERTIFICATE)
    }

    /// Reads the node's private key.
    pub fn key(&self) -> Result<String, Error> {
        self.read(KEY)
    }

    /// Reads the CA, which only masters have.
    pub fn authority(&self) -> Result<Option<Authority>, Error> {
        self.read_json(AUTHORITY)
    }

    /// Reads the keys of the removed nodes, which masters store here because a restore of the journal would lose them.
    pub fn removals<T: DeserializeOwned + Default>(&self) -> Result<T, Error> {
        Ok(self.read_json(REMOVALS)?.unwrap_or_default())
    }

    /// Stores the keys of the removed nodes.
    pub fn set_removals(&self, removals: &impl Serialize) -> Result<(), Error> {
        self.write_json(REMOVALS, removals)
    }

    /// Stores what the leader has sent. The CAs come first, because peers may already use the newest.
    pub fn install(&self, cluster: &Cluster) -> Result<(), Error> {
        self.write(TRUSTED, &cluster.trusted)?;
        self.set_masters(&cluster.masters)?;
        cluster.certificate.iter().try_for_each(|it| self.write(CERTIFICATE, it))
    }

    /// Stores a master's CA, with new certificates from it.
    pub fn adopt(
        &self,
        authority: &Authority,
        trusted: &str,
        node: &Subject,
        now: Time,
    ) -> Result<(), Error> {
        self.write(TRUSTED, trusted)?;
        self.issue(authority, node, now)?;
        self.write(ADMINISTRATOR, &authority.issue_administrator(now)?)?;
        self.write_json(AUTHORITY, authority)
    }

    /// Returns the node that the certificate names.
    pub fn subject(&self) -> Result<Subject, Error> {
        let node = Leaf::from_pem(&self.certificate()?).and_then(|it| Subject::named_by(&it));
        let invalid = || {
            Error::Read(self.certificate_file(), io::Error::other("it is not a node's certificate"))
        };
        node.ok_or_else(invalid)
    }

    /// Renews a master's certificates with its own copy of the CA. It leaves the node's to the leader until that is
    /// overdue or the profile has changed: masters whose certificates are all invalid could not elect one.
    pub fn renew_locally(&self, now: Time) -> Result<(), Error> {
        let Some(authority) = self.authority()? else { return Ok(()) };
        let leaf = |name| self.read(name).ok().and_then(|text| Leaf::from_pem(&text));
        if leaf(ADMINISTRATOR).is_none_or(|it| it.is_due(authority.generation, now)) {
            self.write(ADMINISTRATOR, &authority.issue_administrator(now)?)?;
        }
        let Some(own) = leaf(CERTIFICATE).filter(|it| it.generation <= authority.generation) else {
            return Ok(());
        };
        let named = self.subject()?;
        let changed = self.profile()?.map(|it| it.node);
        let changed = changed.filter(|it| it.role == Role::Master && !it.matches(&named));
        if named.role == Role::Master && (changed.is_some() || own.is_past(3, now)) {
            self.issue(&authority, &changed.unwrap_or(named), now)?;
        }
        Ok(())
    }

    fn issue(&self, authority: &Authority, node: &Subject, now: Time) -> Result<(), Error> {
        let public_key = KeyPair::from_pem(&self.key()?)?.subject_public_key_info();
        self.write(CERTIFICATE, &authority.issue(node, &public_key, now)?)
    }

    fn read(&self, name: &str) -> Result<String, Error> {
        let path = self.0.join(name);
        fs::read_to_string(&path).map_err(|error| Error::Read(path, error))
    }

    fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Error> {
        match self.read(name) {
            Err(Error::Read(_, error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => serde_json::from_str(&text?)
                .map_err(|error| Error::Read(self.0.join(name), error.into())),
        }
    }

    fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(value);
        self.write(name, &text.map_err(|error| Error::Write(self.0.join(name), error.into()))?)
    }

    /// Replaces a file atomically and durably, unless it has this content.
    fn write(&self, name: &str, text: &str) -> Result<(), Error> {
        if self.read(name).is_ok_and(|current| current == text) {
            return Ok(());
        }
        let path = self.0.join(name);
        let written = Writer::durable().private().concurrent().replace(&path, text.as_bytes());
        written.map_err(|error| Error::Write(path, error))
    }
}
