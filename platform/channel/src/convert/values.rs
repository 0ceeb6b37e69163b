//! The conversions of scalars and collections, which decide how much is skipped with an unknown value.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use ipnet::Ipv4Net;

/// A type whose protobuf form is `P`.
pub(crate) trait Convert<P>: Sized {
    fn write(self) -> P;

    /// Returns `None` for a value that is invalid, or of an unknown kind.
    fn read(proto: P) -> Option<Self>;
}

macro_rules! scalars {
    ($($own:ty => $proto:ty),*; |$value:ident| $write:expr, $read:expr) => {$(
        impl Convert<$proto> for $own {
            fn write(self) -> $proto {
                let $value = self;
                $write
            }

            fn read($value: $proto) -> Option<Self> {
                $read
            }
        }
    )*};
}

scalars!(bool => bool, i32 => i32, u32 => u32, u64 => u64, String => String; |value| value, Some(value));
scalars!(u16 => u32; |value| value.into(), value.try_into().ok());
scalars!(usize => u64; |value| value as u64, value.try_into().ok());
scalars!(Ipv4Addr => String, Ipv4Net => String, SocketAddr => String; |value| value.to_string(), value.parse().ok());
scalars!(BTreeSet<String> => Vec<String>; |value| value.into_iter().collect(), Some(value.into_iter().collect()));
scalars!([u64; 5] => Vec<u64>, [u64; 14] => Vec<u64>; |value| value.into(), value.try_into().ok());

impl<T: Convert<P>, P> Convert<Option<P>> for Option<T> {
    fn write(self) -> Option<P> {
        self.map(T::write)
    }

    fn read(proto: Option<P>) -> Option<Self> {
        proto.map_or(Some(None), |value| T::read(value).map(Some))
    }
}

/// A list is read whole or not at all, so that no order is executed in part.
impl<T: Convert<P>, P> Convert<Vec<P>> for Vec<T> {
    fn write(self) -> Vec<P> {
        self.into_iter().map(T::write).collect()
    }

    fn read(proto: Vec<P>) -> Option<Self> {
        proto.into_iter().map(T::read).collect()
    }
}

/// The entries of a map are independent, so only the unknown ones are skipped.
impl<T: Convert<P>, P> Convert<BTreeMap<String, P>> for BTreeMap<String, T> {
    fn write(self) -> BTreeMap<String, P> {
        let mut written = BTreeMap::new();
        written.extend(self.into_iter().map(|(key, value)| (key, value.write())));
        written
    }

    fn read(proto: BTreeMap<String, P>) -> Option<Self> {
        let mut known = Self::new();
        known.extend(proto.into_iter().filter_map(|(key, value)| Some((key, T::read(value)?))));
        Some(known)
    }
}
