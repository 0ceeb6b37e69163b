//! Validates `--masters` and `--quorum`.

use super::Flags;

/// An invalid `--masters` or `--quorum`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumError {
    /// An address is malformed.
    #[error("'{0}' in --masters is not of the form host:port")]
    Address(String),
    /// An address is listed twice.
    #[error("--masters names {0} twice")]
    Twice(String),
    /// An even number of masters tolerates no more failures than one master fewer.
    #[error(
        "--masters names {0} masters, but a new quorum requires 1, 3, 5 or 7; an even number \
         adds no fault tolerance"
    )]
    Count(usize),
    /// `--quorum` does not match the known masters.
    #[error("--quorum={0} requires --zk, or {count} addresses in --masters", count = 2 * .0 - 1)]
    Majority(u8),
    /// This master is not in the list.
    #[error(
        "--masters does not name this master ({known} not in {list}); set --ip, --advertise-ip \
     or --hostname to match its entry"
    )]
    OwnMissing {
        /// Names of this master.
        known: String,
        /// The value of `--masters`.
        list: String,
    },
}

impl Flags {
    /// Returns where to find the initial members and how many there are, unless `--masters` lists them.
    pub(crate) fn rendezvous(&self) -> Option<(&zookeeper::Url, usize)> {
        let quorum = self.zookeeper.quorum.filter(|_| self.masters.is_empty())?;
        Some((self.zookeeper.zk.as_ref()?, usize::from(2 * quorum - 1)))
    }

    /// Returns the initial members in the order of their node ids. They are sorted, so that all masters assign the same
    /// ids regardless of the order in `--masters`.
    pub fn founders(&self) -> Result<Vec<String>, QuorumError> {
        if let Some(quorum) = self.zookeeper.quorum
            && self.rendezvous().is_none()
            && usize::from(quorum) != self.masters.len() / 2 + 1
        {
            return Err(QuorumError::Majority(quorum));
        }
        if self.masters.is_empty() {
            return Ok(vec![self.address()]);
        }
        for address in &self.masters {
            let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
            if port.is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
                return Err(QuorumError::Address(address.clone()));
            }
        }
        let mut founders = self.masters.clone();
        founders.sort_unstable();
        if let Some(pair) = founders.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(QuorumError::Twice(pair[0].clone()));
        }
        if !matches!(founders.len(), 1 | 3 | 5 | 7) {
            return Err(QuorumError::Count(founders.len()));
        }
        if !founders.contains(&self.address()) {
            let known = self.names().join(" and ");
            return Err(QuorumError::OwnMissing { known, list: self.masters.join(",") });
        }
        Ok(founders)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;

    fn check(masters: &str, expected: Result<&[&str], &str>) {
        let arguments = ["--ip", "127.0.0.1", "--masters", masters];
        let founders = parse(&arguments).expect("flags").founders();
        match (founders, expected) {
            (Ok(founders), Ok(expected)) => assert_eq!(founders, expected),
            (Err(error), Err(expected)) => {
                assert!(error.to_string().contains(expected), "{masters}: {error}");
            }
            (founders, _) => panic!("{masters}: {founders:?}"),
        }
    }

    #[test]
    fn a_quorum_of_four_has_seven_masters() {
        let masters = "127.0.0.1:5050,a:1,b:1,c:1,d:1,e:1,f:1";
        let config = parse(&["--ip", "127.0.0.1", "--quorum", "4", "--masters", masters]);
        assert_eq!(config.expect("flags").founders().expect("a valid quorum").len(), 7);
    }

    #[test]
    fn invalid_master_lists_are_rejected_with_the_cause() {
        check("127.0.0.1:5050", Ok(&["127.0.0.1:5050"]));
        check("b:1,127.0.0.1:5050,a:1", Ok(&["127.0.0.1:5050", "a:1", "b:1"]));
        check("127.0.0.1:5050,a:1,a:1", Err("names a:1 twice"));
        check("127.0.0.1:5050,a:1", Err("names 2 masters"));
        check("a:1,b:1,c:1", Err("does not name this master"));
        check("127.0.0.1:5050,a,b:1", Err("'a' in --masters"));
        check("127.0.0.1:5050,a:x,b:1", Err("'a:x' in --masters"));
    }
}
