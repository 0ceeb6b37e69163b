//! One AES-256-GCM key, its text form and the format of its sealed values.
//!
//! A sealed value is the hash of its context, a random nonce, the ciphertext and the tag. The hash is authenticated, and
//! lets a rotation reseal a value whose context it does not know.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use platform_state::Sealed;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroizing;

use crate::error::Error;

const KEY_BYTES: usize = 32;
const CONTEXT_BYTES: usize = 16;
/// The first word of a key's line.
const FORMAT: &str = "mesolith-key-v1";

/// The hash of what a value is sealed for.
pub(crate) type Context = [u8; CONTEXT_BYTES];

pub(crate) fn context(text: &str) -> Context {
    let hash = digest(&SHA256, text.as_bytes());
    std::array::from_fn(|index| hash.as_ref()[index])
}

#[derive(Clone)]
pub(crate) struct Key(Zeroizing<[u8; KEY_BYTES]>);

impl Key {
    pub(crate) fn generate() -> Result<Self, Error> {
        let mut key = Self(Zeroizing::new([0; KEY_BYTES]));
        SystemRandom::new().fill(&mut key.0[..]).map_err(|_| Error::Random)?;
        Ok(key)
    }

    /// Reads the lines of a key file or an export. Empty lines and comments are skipped.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Self>, Error> {
        let lines = text.lines().map(str::trim).enumerate();
        let lines = lines.filter(|(_, it)| !it.is_empty() && !it.starts_with('#'));
        lines.map(|(index, it)| Self::parse(it).ok_or(Error::Malformed(index + 1))).collect()
    }

    /// Reads one line. Its id serves as a checksum.
    fn parse(line: &str) -> Option<Self> {
        let [FORMAT, id, encoded] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        let bytes = Zeroizing::new(STANDARD.decode(encoded).ok()?);
        let key = Self(Zeroizing::new(bytes.as_slice().try_into().ok()?));
        (u64::from_str_radix(id, 16) == Ok(key.id())).then_some(key)
    }

    pub(crate) fn line(&self) -> Zeroizing<String> {
        let encoded = Zeroizing::new(STANDARD.encode(&self.0[..]));
        Zeroizing::new(format!("{FORMAT} {:016x} {}\n", self.id(), *encoded))
    }

    /// Derives the id from the key, so that rival leaders and restored clusters never give two keys the same id.
    pub(crate) fn id(&self) -> u64 {
        let hash = digest(&SHA256, &self.0[..]);
        u64::from_be_bytes(std::array::from_fn(|index| hash.as_ref()[index]))
    }

    fn cipher(&self) -> Result<LessSafeKey, Error> {
        UnboundKey::new(&AES_256_GCM, &self.0[..]).map(LessSafeKey::new).map_err(|_| Error::Corrupt)
    }

    pub(crate) fn seal(&self, context: Context, plaintext: &[u8]) -> Result<Sealed, Error> {
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).map_err(|_| Error::Random)?;
        let mut text = plaintext.to_vec();
        let tag = self
            .cipher()?
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(context),
                &mut text,
            )
            .map_err(|_| Error::Corrupt)?;
        let bytes = [&context[..], &nonce[..], &text[..], tag.as_ref()].concat();
        Ok(Sealed { key: self.id(), bytes: bytes.into() })
    }

    pub(crate) fn open(&self, sealed: &Sealed) -> Result<(Context, Zeroizing<Vec<u8>>), Error> {
        let (context, rest) =
            sealed.bytes.split_first_chunk::<CONTEXT_BYTES>().ok_or(Error::Corrupt)?;
        let (nonce, text) = rest.split_first_chunk::<NONCE_LEN>().ok_or(Error::Corrupt)?;
        let mut text = Zeroizing::new(text.to_vec());
        let length = self
            .cipher()?
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), &mut text[..])
            .map_err(|_| Error::Corrupt)?
            .len();
        text.truncate(length);
        Ok((*context, text))
    }
}
