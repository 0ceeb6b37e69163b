//! Deprecated names of public items. Each is re-exported from its original module.

/// Former name of [`ConnectOptions`](crate::rpc::ConnectOptions).
#[deprecated(note = "renamed to `ConnectOptions`")]
pub type Way = crate::rpc::ConnectOptions;

/// Former name of [`AuthInterceptor`](crate::rpc::AuthInterceptor).
#[deprecated(note = "renamed to `AuthInterceptor`")]
pub type Signature = crate::rpc::AuthInterceptor;

/// Former name of [`SmallBufferCodec`](crate::codec::SmallBufferCodec).
#[deprecated(note = "renamed to `SmallBufferCodec`")]
pub type Lean<T, U> = crate::codec::SmallBufferCodec<T, U>;
