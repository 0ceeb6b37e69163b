//! The one form of all errors.

/// The media type that a client accepts to receive every error as a [`Problem`] with its code.
pub const PROBLEM_JSON: &str = "application/problem+json";
/// The messages of all releases for a path without a route: in general, and in the APIs of services and jobs.
pub const UNKNOWN_ROUTE: [&str; 2] = ["404 Not Found.", "URI not found"];

words! {
    /// The kind of an error.
    ErrorCode {
        BadRequest = "bad-request",
        Unauthenticated = "unauthenticated",
        Forbidden = "forbidden",
        UnknownRoute = "unknown-route",
        NotFound = "not-found",
        MethodNotAllowed = "method-not-allowed",
        Conflict = "conflict",
        Locked = "locked",
        Changed = "changed",
        TooLarge = "too-large",
        Invalid = "invalid",
        TooMany = "too-many",
        BadGateway = "bad-gateway",
        Unavailable = "unavailable",
        OutcomeUnknown = "outcome-unknown",
    }
}

body! {
    /// The body of every error.
    pub struct Problem {
        /// Present in `application/problem+json`.
        pub code: ErrorCode,
        pub message: String,
        /// With `invalid`, the fields.
        pub details: Vec<InvalidField>,
        /// With `locked`, the deployments that lock a service.
        pub deployments: Vec<Lock>,
    }

    pub struct InvalidField {
        /// Such as `/services(0)/template/containers(0)/command`.
        pub path: String,
        pub errors: Vec<String>,
    }

    pub struct Lock {
        pub id: String,
    }
}

impl Problem {
    /// Reads an error in this form, or in that for other clients: plain text, or JSON without a code.
    pub fn read(status: u16, body: &[u8]) -> Self {
        let parsed = serde_json::from_slice::<Self>(body).ok();
        let text =
            || Self { message: String::from_utf8_lossy(body).trim().into(), ..Self::default() };
        let problem = parsed.filter(|parsed| parsed != &Self::default()).unwrap_or_else(text);
        let code = match status {
            _ if problem.code != ErrorCode::Unknown => problem.code,
            401 => ErrorCode::Unauthenticated,
            403 => ErrorCode::Forbidden,
            404 if body.is_empty() || UNKNOWN_ROUTE.contains(&&*problem.message) => {
                ErrorCode::UnknownRoute
            }
            404 => ErrorCode::NotFound,
            405 => ErrorCode::MethodNotAllowed,
            409 if problem.deployments.is_empty() => ErrorCode::Conflict,
            409 => ErrorCode::Locked,
            412 => ErrorCode::Changed,
            413 => ErrorCode::TooLarge,
            422 => ErrorCode::Invalid,
            429 => ErrorCode::TooMany,
            400..500 => ErrorCode::BadRequest,
            502 => ErrorCode::BadGateway,
            503 => ErrorCode::Unavailable,
            _ => ErrorCode::Unknown,
        };
        Self { code, ..problem }
    }
}
