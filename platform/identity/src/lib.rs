//! Access tokens and single sign-on.
