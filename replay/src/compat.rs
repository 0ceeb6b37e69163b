//! Deprecated names of renamed public types.

#[deprecated(note = "renamed to `LineRenderer`")]
pub type Teller = crate::LineRenderer;

#[deprecated(note = "renamed to `IndexKey`")]
pub type Thing<'a> = crate::IndexKey<'a>;

#[deprecated(note = "renamed to `EmbeddedMessage`")]
pub type Said = crate::EmbeddedMessage;

#[deprecated(note = "renamed to `VerifyReport`")]
pub type Sound = crate::VerifyReport;

#[deprecated(note = "renamed to `ShownRecord`")]
pub type Told = crate::ShownRecord;

#[deprecated(note = "renamed to `ShownEvent`")]
pub type ToldEvent = crate::ShownEvent;

#[deprecated(note = "renamed to `TaskHistory`")]
pub type Life = crate::TaskHistory;

#[deprecated(note = "renamed to `DeclinedOffer`")]
pub type Passed = crate::DeclinedOffer;

#[deprecated(note = "renamed to `Divergence`")]
pub type Parting = crate::Divergence;

#[deprecated(note = "renamed to `JournalBounds`")]
pub type Reach = crate::JournalBounds;

#[deprecated(note = "renamed to `Comparison`")]
pub type Compared = crate::Comparison;
