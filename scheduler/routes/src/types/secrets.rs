//! The bodies about secrets, files and encryption keys. None contains a value.

body! {
    pub struct Secrets {
        pub secrets: Vec<Secret>,
    }

    pub struct Secret {
        pub name: String,
        /// When its current value was first set. The history of a service shows the same text.
        pub version: String,
        pub changed_at: String,
        /// The visible services that use it.
        pub services: Vec<String>,
        /// Those of them that are defined with an earlier value, as after a rollback, or still run one.
        pub outdated_services: Vec<String>,
        /// The visible jobs that use it.
        pub jobs: Vec<String>,
    }

    pub struct UploadedFiles {
        /// The SHA-256 hashes of the files that the client's definitions may name.
        pub digests: Vec<String>,
    }

    /// The response of `/keys`.
    pub struct Keys {
        pub keys: Vec<Key>,
    }

    pub struct Key {
        /// 16 hexadecimal digits.
        pub id: String,
        /// Whether it seals new values.
        pub active: bool,
        /// The number of values in the current state that it has sealed.
        pub values: usize,
        /// The addresses of the masters that lack it, or cannot be reached.
        pub missing_on: Vec<String>,
    }
}
