//! Protobuf encoding with two proto2 rules that prost omits: required fields must be present, and
//! an unknown enum value counts as unset.

mod check;
mod generated;

pub use check::{Checked, Content, Field, Table};

/// Maximum nesting depth, the same as prost's.
const MAX_DEPTH: usize = 100;

/// An error from decoding protobuf.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtobufError {
    /// The bytes are not protobuf.
    #[error("malformed protobuf: {0}")]
    Malformed(String),
    /// The message is nested too deeply.
    #[error("protobuf nested deeper than {MAX_DEPTH} messages")]
    TooDeep,
    /// The decoded message would exceed the memory budget.
    #[error("decoded message exceeds the memory limit; split it into smaller calls")]
    TooMuch,
    /// Required fields are missing. The text names them.
    #[error("{0}")]
    Missing(String),
}

impl From<prost::DecodeError> for ProtobufError {
    fn from(error: prost::DecodeError) -> Self {
        Self::Malformed(error.to_string())
    }
}

/// Writes a message.
pub fn to_vec<M: prost::Message>(message: &M) -> Vec<u8> {
    message.encode_to_vec()
}

/// Reads a message, skipping unknown fields.
pub fn from_slice<M: prost::Message + Default + Checked>(bytes: &[u8]) -> Result<M, ProtobufError> {
    let known = check::check::<M>(bytes)?;
    Ok(M::decode(known.as_ref())?)
}

#[cfg(test)]
mod tests;
