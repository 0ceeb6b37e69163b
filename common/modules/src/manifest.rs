//! Reads module manifests in Mesos's JSON format.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::{LoadError, ManifestFlags};

const MANIFEST_BYTES_MAX: u64 = 1 << 20;

/// Mesos's stock modules, which the command line translates to built-in equivalents.
const STOCK: [&str; 3] = [
    "org_apache_mesos_FixedResourceEstimator",
    "org_apache_mesos_LoadQoSController",
    "org_apache_mesos_LogrotateContainerLogger",
];

/// The prefix of DC/OS's C++ modules, which the command line translates or ignores with a notice.
const DCOS_PREFIX: &str = "com_mesosphere_";

/// One module process.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    pub(crate) executable: PathBuf,
    pub(crate) parameters: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Manifest {
    #[serde(default, deserialize_with = "repeated")]
    libraries: Vec<Library>,
}

#[derive(Deserialize)]
struct Library {
    file: Option<PathBuf>,
    name: Option<String>,
    #[serde(deserialize_with = "repeated")]
    modules: Vec<Entry>,
}

impl Library {
    /// Returns the file name if this is a shared library.
    fn native_name(&self) -> Option<String> {
        let Some(file) = &self.file else { return Some(format!("lib{}.so", self.name.as_ref()?)) };
        let name = file.file_name()?.to_string_lossy();
        name.split('.').skip(1).any(|extension| extension == "so").then(|| name.to_string())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    #[serde(default, deserialize_with = "repeated")]
    parameters: Vec<Parameter>,
}

#[derive(Deserialize)]
struct Parameter {
    key: String,
    value: String,
}

/// Reads a repeated field, which Mesos also accepts as a single object.
fn repeated<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let items = match Value::deserialize(deserializer)? {
        Value::Array(items) => items,
        single => vec![single],
    };
    items.into_iter().map(|item| serde_json::from_value(item).map_err(Error::custom)).collect()
}

/// Reads all manifests that the flags name.
pub(crate) fn load(flags: &ManifestFlags) -> Result<Vec<Declaration>, LoadError> {
    let failed =
        |path: &Path, cause| LoadError::Manifest { origin: path.display().to_string(), cause };
    let (mut declared, mut files) = (Vec::new(), Vec::new());
    match flags.modules.as_deref().map(str::trim) {
        None | Some("") => {}
        Some(json) if json.starts_with('{') => {
            parse(json, Path::new("."), &mut declared).map_err(|cause| LoadError::Manifest {
                origin: "in --modules".to_owned(),
                cause,
            })?;
        }
        Some(path) => files.push(PathBuf::from(path.strip_prefix("file://").unwrap_or(path))),
    }
    if let Some(directory) = &flags.modules_dir {
        files.extend(list(directory).map_err(|error| failed(directory, error.to_string()))?);
    }
    for file in &files {
        let json = read(file).map_err(|error| failed(file, error.to_string()))?;
        parse(&json, file.parent().unwrap_or(file), &mut declared)
            .map_err(|cause| failed(file, cause))?;
    }
    Ok(declared)
}

/// Lists the manifests of a directory, which may also hold the executables.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<_>>>()?;
    let is_json = |file: &Path| read(file).is_ok_and(|text| text.trim_start().starts_with('{'));
    files.retain(|file| {
        file.extension().is_some_and(|it| it == "json") || file.is_file() && is_json(file)
    });
    files.sort();
    Ok(files)
}

fn read(file: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(file)?.take(MANIFEST_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MANIFEST_BYTES_MAX {
        return Err(io::Error::other("the file is larger than 1 MiB"));
    }
    protocol::text_file::decode(&bytes)
}

fn parse(json: &str, base: &Path, declared: &mut Vec<Declaration>) -> Result<(), String> {
    let manifest: Manifest = serde_json::from_str(json).map_err(|error| error.to_string())?;
    for library in &manifest.libraries {
        for Entry { name, parameters } in &library.modules {
            if STOCK.contains(&name.as_str())
                || name.starts_with(DCOS_PREFIX) && library.native_name().is_some()
            {
                continue;
            }
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "_-.".contains(it);
            if name.is_empty() || !name.chars().all(is_allowed) {
                return Err(format!(
                    "invalid module name {name:?}: use letters, digits, '_', '-' and '.'"
                ));
            }
            if declared.iter().any(|other| other.name == *name) {
                return Err(format!("module '{name}' is declared twice"));
            }
            declared.push(Declaration {
                name: name.clone(),
                executable: executable(library, base)
                    .map_err(|cause| format!("module '{name}': {cause}"))?,
                parameters: parameters
                    .iter()
                    .map(|it| (it.key.clone(), it.value.clone()))
                    .collect(),
            });
        }
    }
    Ok(())
}

fn executable(library: &Library, base: &Path) -> Result<PathBuf, String> {
    if let Some(name) = library.native_name() {
        return Err(format!(
            "{name} is a C++ library built for Apache Mesos, which Mesolith cannot load; \
             set `file` to an executable that serves the module API (see docs/reference/frameworks/modules.md)"
        ));
    }
    let file = library.file.as_ref().ok_or("missing field `file`")?;
    let path = std::path::absolute(base.join(file)).map_err(|error| error.to_string())?;
    match fs::metadata(&path) {
        Ok(found) if found.is_file() && found.permissions().mode() & 0o111 != 0 => Ok(path),
        Ok(_) => Err(format!("{} is not an executable file", path.display())),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}
