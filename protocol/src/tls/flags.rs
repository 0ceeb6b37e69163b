//! TLS flags, named after Mesos's `LIBPROCESS_SSL_*` environment variables.

use std::path::{Path, PathBuf};

use super::TlsError;

/// TLS flags of master and agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct TlsFlags {
    /// Enable TLS. Default: enabled if --ssl-cert-file is set
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_enabled",
        env = "LIBPROCESS_SSL_ENABLED",
        value_name = "BOOL"
    )]
    pub ssl_enabled: Option<bool>,
    /// PEM file with the certificate, followed by its intermediates. Reloaded on SIGHUP
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_cert_file",
        env = "LIBPROCESS_SSL_CERT_FILE",
        value_name = "PATH",
        requires = "ssl_key_file"
    )]
    pub ssl_cert_file: Option<PathBuf>,
    /// PEM file with the private key of the certificate
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_key_file",
        env = "LIBPROCESS_SSL_KEY_FILE",
        value_name = "PATH",
        requires = "ssl_cert_file"
    )]
    pub ssl_key_file: Option<PathBuf>,
    /// PEM file with trusted CA certificates. Default: the public CAs, plus those in
    /// `SSL_CERT_FILE` and `SSL_CERT_DIR`
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_ca_file",
        env = "LIBPROCESS_SSL_CA_FILE",
        value_name = "PATH"
    )]
    pub ssl_ca_file: Option<PathBuf>,
    /// Directory of PEM files with trusted CA certificates
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_ca_dir",
        env = "LIBPROCESS_SSL_CA_DIR",
        value_name = "PATH"
    )]
    pub ssl_ca_dir: Option<PathBuf>,
    /// Also accept plaintext connections on the TLS port
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_support_downgrade",
        env = "LIBPROCESS_SSL_SUPPORT_DOWNGRADE"
    )]
    pub ssl_support_downgrade: bool,
    /// Require TLS clients to present a certificate signed by a trusted CA (see --ssl-ca-file)
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_require_client_cert",
        env = "LIBPROCESS_SSL_REQUIRE_CLIENT_CERT"
    )]
    pub ssl_require_client_cert: bool,
    /// Former name of --ssl-require-client-cert
    #[arg(
        long,
        help_heading = "TLS",
        alias = "ssl_require_cert",
        env = "LIBPROCESS_SSL_REQUIRE_CERT",
        hide = true
    )]
    pub ssl_require_cert: bool,
}

impl TlsFlags {
    /// Returns whether clients must present a certificate.
    pub fn requires_client_cert(&self) -> bool {
        self.ssl_require_client_cert || self.ssl_require_cert
    }

    /// Lists the flags that are set, for `/flags`.
    pub fn shown(&self) -> Vec<(&'static str, String)> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let flag = |is_set: bool| is_set.then(|| "true".to_owned());
        let flags = [
            ("ssl_enabled", self.ssl_enabled.map(|is_on| is_on.to_string())),
            ("ssl_cert_file", path(&self.ssl_cert_file)),
            ("ssl_key_file", path(&self.ssl_key_file)),
            ("ssl_ca_file", path(&self.ssl_ca_file)),
            ("ssl_ca_dir", path(&self.ssl_ca_dir)),
            ("ssl_support_downgrade", flag(self.ssl_support_downgrade)),
            ("ssl_require_client_cert", flag(self.requires_client_cert())),
        ];
        flags.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// Returns the certificate and key paths, or `None` if TLS is disabled.
    pub(super) fn own(&self) -> Result<Option<(&Path, &Path)>, TlsError> {
        match (&self.ssl_cert_file, &self.ssl_key_file) {
            _ if self.ssl_enabled == Some(false) => Ok(None),
            (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
            _ if self.ssl_enabled == Some(true) || self.requires_client_cert() => {
                Err(TlsError::Nameless)
            }
            _ => Ok(None),
        }
    }
}
