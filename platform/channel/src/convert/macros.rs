//! Implements `Convert` for the types whose message has the same field names.

/// Converts a struct. The fields after `local` are not sent, and are read as `None`.
macro_rules! fields {
    ($own:ty => $proto:ident { $($field:ident),* } $(local $($local:ident),*)?) => {
        impl Convert<proto::$proto> for $own {
            fn write(self) -> proto::$proto {
                proto::$proto { $($field: self.$field.write()),* }
            }

            fn read(proto: proto::$proto) -> Option<Self> {
                Some(Self { $($field: Convert::read(proto.$field)?,)* $($($local: None,)*)? })
            }
        }

        super::macros::required!($own => $proto);
    };
}

/// Converts an enum, whose message has a `oneof kind` with a nested message for each variant. The value after `else`
/// stands in for an unknown case.
macro_rules! variants {
    ($own:ty => $proto:ident in $module:ident {
        $($variant:ident $(($item:ident))? $({ $($field:ident),* })?),* $(,)?
    } $(else $unknown:expr)?) => {
        impl Convert<proto::$proto> for $own {
            fn write(self) -> proto::$proto {
                let kind = match self {$(
                    Self::$variant $(($item))? $({ $($field),* })? => proto::$module::Kind::$variant(
                        proto::$module::$variant { $($item: $item.write())? $($($field: $field.write()),*)? },
                    ),
                )*};
                proto::$proto { kind: Some(kind) }
            }

            fn read(proto: proto::$proto) -> Option<Self> {
                $(if proto.kind.is_none() {
                    return Some($unknown);
                })?
                Some(match proto.kind? {$(
                    proto::$module::Kind::$variant(proto::$module::$variant { $($item)? $($($field),*)? }) => {
                        Self::$variant $((Convert::read($item)?))? $({ $($field: Convert::read($field)?),* })?
                    }
                )*})
            }
        }

        super::macros::required!($own => $proto);
    };
}

/// Converts a map, whose message has the field `entries`.
macro_rules! entries {
    ($own:ty => $proto:ident) => {
        impl Convert<proto::$proto> for $own {
            fn write(self) -> proto::$proto {
                proto::$proto { entries: self.write() }
            }

            fn read(proto: proto::$proto) -> Option<Self> {
                Convert::read(proto.entries)
            }
        }
    };
}

/// Converts a message in a field that must be set.
macro_rules! required {
    ($own:ty => $proto:ident) => {
        impl Convert<Option<proto::$proto>> for $own {
            fn write(self) -> Option<proto::$proto> {
                Some(self.write())
            }

            fn read(proto: Option<proto::$proto>) -> Option<Self> {
                Convert::read(proto?)
            }
        }
    };
}

pub(super) use {entries, fields, required, variants};
