//! The token that only the leader and the agent of a session know.

use std::sync::LazyLock;

use statemachine::Session;

/// Signs the tokens of this process.
static KEY: LazyLock<[u8; 32]> =
    LazyLock::new(|| *blake3::hash(uuid::Uuid::new_v4().as_bytes()).as_bytes());

fn signature(session: Session) -> blake3::Hash {
    blake3::keyed_hash(&KEY, &session.0.to_le_bytes())
}

/// Returns the token of a session.
pub(crate) fn of(session: Session) -> String {
    format!("{}.{}", session.0, signature(session).to_hex())
}

/// Returns the session that a token was issued for.
pub(crate) fn verify(token: &str) -> Option<Session> {
    let (number, given) = token.split_once('.')?;
    let session = Session(number.parse().ok()?);
    // Hashes are compared in constant time.
    (blake3::Hash::from_hex(given).ok()? == signature(session)).then_some(session)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_only_for_its_session() {
        let token = of(Session(7));
        assert_eq!(verify(&token), Some(Session(7)));
        for invalid in ["", "7", "7.", &token.replacen('7', "8", 1)] {
            assert_eq!(verify(invalid), None, "{invalid}");
        }
    }
}
