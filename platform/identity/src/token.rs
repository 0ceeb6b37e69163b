//! The text of a token, `mesolith_ID_SECRET`, and its verification. The cluster stores only the hash of the secret.
//!
//! The token of a task's identity is `mesolith_task_SECRET`. Its secret is a sealed value, so the cluster stores nothing.

use std::fmt::{self, Write};
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use platform_state::Sealed;
use platform_state::people::{self, Kind, Token, is_sso};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use statemachine::Time;

/// The start of every token, by which secret scanners can recognize one.
pub const PREFIX: &str = "mesolith_";
/// The number of hexadecimal digits of an id.
pub(crate) const ID_DIGITS: usize = 12;
/// The number of hexadecimal digits of a secret.
pub(crate) const SECRET_DIGITS: usize = 64;
/// The id of every task's token.
const TASK_ID: &str = "task";
/// The maximum number of hexadecimal digits of the secret of a task's token.
const TASK_DIGITS_MAX: usize = 4096;

/// A token as its holder has it.
#[derive(Clone, PartialEq, Eq)]
pub struct Bearer {
    pub(crate) id: String,
    pub(crate) secret: String,
}

/// Why a token is rejected. The text names the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text does not have the form of a token.
    #[error(
        "the token is malformed: expected mesolith_ID_SECRET as `mesolith token create` prints it"
    )]
    Malformed,
    /// The state has no such token, or its secret differs.
    #[error(
        "token {0} is unknown: it belongs to another cluster, is mistyped, or expired more than 30 days ago; \
         run `mesolith login` with a valid one"
    )]
    Unknown(String),
    /// The token has expired or was revoked.
    #[error("{0}")]
    Ended(String),
}

/// The operating system has no random numbers.
#[derive(Debug, thiserror::Error)]
#[error("cannot generate a token: the operating system returned no random numbers")]
pub struct NoRandomness;

impl Bearer {
    /// Generates a token.
    pub fn generate() -> Result<Self, NoRandomness> {
        let random = ring::rand::generate::<[u8; 64]>(&SystemRandom::new());
        let digits = hex(&random.map_err(|_| NoRandomness)?.expose());
        let (id, rest) = digits.split_at(ID_DIGITS);
        Ok(Self { id: id.to_owned(), secret: rest[..SECRET_DIGITS].to_owned() })
    }

    /// Returns the token of a task that has this sealed value.
    pub fn of_task(sealed: &Sealed) -> Self {
        Self { id: TASK_ID.into(), secret: hex(&sealed.key.to_be_bytes()) + &hex(&sealed.bytes) }
    }

    /// Returns the sealed value, if this is the token of a task.
    pub fn sealed(&self) -> Option<Sealed> {
        let digits = (self.id == TASK_ID).then_some(self.secret.as_bytes())?;
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        let bytes: Vec<u8> = digits.chunks(2).map(byte).collect::<Option<_>>()?;
        let (key, rest) = bytes.split_first_chunk()?;
        Some(Sealed { key: u64::from_be_bytes(*key), bytes: rest.to_vec().into() })
    }

    /// Replaces the id with the start of a hash.
    #[must_use]
    pub fn with_id(self, hash: &[u8; 32]) -> Self {
        Self { id: hex(&hash[..ID_DIGITS / 2]), ..self }
    }

    /// Finds a token in an `Authorization` header: as a bearer token, or as the password of any user name. Returns
    /// `None` for other credentials.
    pub fn in_header(header: &str) -> Option<Result<Self, TokenError>> {
        let (scheme, value) = header.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return value.trim().starts_with(PREFIX).then(|| value.parse());
        }
        let pair =
            STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        // A password can start like a token.
        std::str::from_utf8(&pair).ok()?.rsplit_once(':')?.1.parse().ok().map(Ok)
    }

    /// Returns the public part.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the hash that the cluster stores. The secret is random, so it needs no salt or stretching.
    pub fn hash(&self) -> Vec<u8> {
        digest(&SHA256, self.secret.as_bytes()).as_ref().to_vec()
    }

    /// Returns the complete token.
    pub fn expose(&self) -> String {
        format!("{PREFIX}{}_{}", self.id, self.secret)
    }

    /// Returns the stored token if this one is valid. Only its holder learns why it has ended.
    pub fn verify<'a>(&self, state: &'a people::State, now: Time) -> Result<&'a Token, TokenError> {
        // The time that a comparison of hashes takes reveals nothing about the secret.
        let token = state.token(&self.id).filter(|it| it.hash == self.hash());
        let token = token.ok_or_else(|| TokenError::Unknown(self.id.clone()))?;
        if token.is_valid(now) {
            return Ok(token);
        }
        let cause = if token.revoked.is_some() { "was revoked" } else { "expired" };
        let remedy = match token.kind {
            _ if is_sso(&token.principal) => "sign in again with `mesolith login --sso`".to_owned(),
            Kind::Session => "sign in again with `mesolith login`".to_owned(),
            Kind::Token if &*token.principal == "admin" => {
                "run `sudo mesolith node login` on a master's host, or have another administrator create a token".to_owned()
            }
            Kind::Token => format!(
                "an administrator creates a new one with `mesolith token create {}`, for `mesolith login` or \
                 MESOLITH_TOKEN",
                token.principal
            ),
        };
        let (kind, id, principal) = (token.kind.name(), &self.id, &token.principal);
        let at = timestamp(token.end());
        Err(TokenError::Ended(format!("{kind} {id} of {principal} {cause} at {at}; {remedy}")))
    }
}

impl FromStr for Bearer {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let parts = text.trim().strip_prefix(PREFIX).and_then(|it| it.split_once('_'));
        let parts = parts.filter(|&(id, secret)| match id {
            TASK_ID => is_hex(secret, secret.len().clamp(SECRET_DIGITS, TASK_DIGITS_MAX) & !1),
            _ => is_hex(id, ID_DIGITS) && is_hex(secret, SECRET_DIGITS),
        });
        let (id, secret) = parts.ok_or(TokenError::Malformed)?;
        Ok(Self { id: id.to_owned(), secret: secret.to_owned() })
    }
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bearer").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Returns whether a text has the form of a token's id.
pub fn is_id(text: &str) -> bool {
    is_hex(text, ID_DIGITS)
}

pub(crate) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Formats a time as RFC 3339.
pub(crate) fn timestamp(time: Time) -> String {
    const END_OF_YEAR_9999_MS: u64 = 253_402_300_799_000;
    let time = UNIX_EPOCH + Duration::from_millis(time.0.min(END_OF_YEAR_9999_MS));
    humantime::format_rfc3339_seconds(time).to_string()
}

#[cfg(test)]
mod tests {
    use platform_state::people::{Command, NewToken};

    use super::*;

    fn run(state: &mut platform_state::State, now: u64, command: Command) {
        for event in state.decide(Time(now), &command.into()).expect("accepted") {
            state.apply(Time(now), &event);
        }
    }

    #[test]
    fn errors_name_the_cause_and_the_remedy() {
        let (mut state, bearer) =
            (platform_state::State::default(), Bearer::generate().expect("random"));
        let token = NewToken {
            id: bearer.id().into(),
            hash: bearer.hash().into(),
            principal: "ci".into(),
            kind: Kind::Token,
            description: String::new(),
            lifetime_ms: 60_000,
        };
        let (creator, presented) = ("admin".into(), None);
        let create = Command::CreateToken {
            token,
            creator,
            presented,
            has_password: false,
            is_administrator: true,
            records_issuers: true,
        };
        run(&mut state, 0, create);
        let error = |state: &platform_state::State, bearer: &Bearer, now| {
            bearer.verify(&state.people, Time(now)).expect_err("invalid").to_string()
        };
        assert_eq!(&*bearer.verify(&state.people, Time(59_999)).expect("valid").principal, "ci");
        assert!(
            error(&state, &bearer, 60_000)
                .contains("of ci expired at 1970-01-01T00:01:00Z; an admin")
        );
        run(&mut state, 2000, Command::RevokeTokens { ids: vec![bearer.id().into()] });
        assert!(error(&state, &bearer, 0).contains("was revoked at 1970-01-01T00:00:02Z"));
        let guessed = Bearer { secret: "0".repeat(SECRET_DIGITS), ..bearer };
        assert!(error(&state, &guessed, 0).contains("is unknown"));
    }

    #[test]
    fn the_token_of_a_task_carries_its_sealed_value() {
        let sealed = Sealed { key: 7, bytes: (0..=255).collect::<Vec<u8>>().into() };
        let text = Bearer::of_task(&sealed).expose();
        let parsed = Bearer::in_header(&format!("Bearer {text}")).expect("a token").expect("valid");
        assert_eq!(parsed.sealed(), Some(sealed));
        assert!(matches!(
            parsed.verify(&people::State::default(), Time(0)),
            Err(TokenError::Unknown(_))
        ));
        assert_eq!(Bearer::generate().expect("random").sealed(), None);
        let long = text.clone() + &"0".repeat(TASK_DIGITS_MAX);
        for malformed in [&text[..text.len() - 1], &text[..40], &long, &text.replace("ff", "+f")] {
            assert_eq!(malformed.parse::<Bearer>(), Err(TokenError::Malformed));
        }
    }

    #[test]
    fn other_credentials_are_not_taken_for_tokens() {
        let bearer = Bearer::generate().expect("random");
        let (text, found) = (bearer.expose(), Some(Ok(bearer.clone())));
        let basic = |pair: &str| Bearer::in_header(&format!("Basic {}", STANDARD.encode(pair)));
        assert_eq!(Bearer::in_header(&format!("bearer {text}")), found);
        assert_eq!(basic(&format!("sso:ann:{text}")), found);
        assert_eq!(
            Bearer::in_header(&format!("Bearer {}", &text[..40])),
            Some(Err(TokenError::Malformed))
        );
        assert_eq!(basic("ops:mesolith_rules"), None);
        assert_eq!(Bearer::in_header("Bearer e30.e30.x"), None);
        assert!(!format!("{bearer:?}").contains(&bearer.secret));
    }
}
