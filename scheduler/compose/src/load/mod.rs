//! Finds the files of a project, and loads them.

mod bundle;
mod consistency;
mod documents;
pub(crate) mod files;
mod normalize;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub use self::bundle::{Bundle, Input};
use self::documents::{Loader, Scope};
use self::files::parent;
use crate::limits::Limits;
use crate::model::{Canonicalizer, PROJECT, RELATIVE, SERVICE, complete, merge, render};
use crate::node::{Diagnostic, Node, Place, Result};
use crate::syntax::dotenv::Variables;
use crate::syntax::growth::Growth;
use crate::syntax::paths::{clean, resolve};

/// The names that are searched for, in the order of preference.
pub(crate) const FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
/// The paths of the texts of a project without files.
const TEXT_PATH: &str = "/compose.yaml";
const VARIABLES_PATH: &str = "/.env";
const OVERRIDES_PATH: &str = "the variables";
const SECTIONS: [&str; 4] = ["networks", "volumes", "secrets", "configs"];
/// The sections that a route refers to, each with its key.
const ROUTE_REFERENCES: [(&str, &str); 2] = [("secrets", "password"), ("configs", "error_page")];

/// The flags that select a project, and the environment of the command.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Absolute.
    pub current_directory: String,
    pub environment: BTreeMap<String, String>,
    /// `-` is standard input.
    pub files: Vec<String>,
    pub name: Option<String>,
    pub project_directory: Option<String>,
    pub env_files: Vec<String>,
    pub profiles: Vec<String>,
    /// The services that the command names. Their profiles are enabled.
    pub services: Vec<String>,
    /// Keeps only those services and their dependencies.
    pub omits_others: bool,
    /// Items that the command line adds to lists of those services, such as `volumes`, each with its key.
    pub additions: Vec<(&'static str, String)>,
}

/// A loaded project.
#[derive(Clone, Debug)]
pub struct Project {
    pub name: String,
    /// Whether a flag, a variable or a file gives the name. Otherwise it is that of the directory.
    pub is_named: bool,
    /// The value of the key `name`, which a given name overrides. It is empty without that key.
    pub declared_name: String,
    /// What relative paths started from.
    pub directory: String,
    /// The enabled services and what they use, in the long syntax.
    pub model: Node,
    /// The names of all services, including those that are not enabled.
    pub service_names: BTreeSet<String>,
    /// All declared secrets, including those that no enabled service uses.
    pub(crate) secrets: Option<Node>,
    /// The environment, with the variables of `.env`.
    pub variables: BTreeMap<String, String>,
    pub warnings: Vec<Diagnostic>,
    /// Whether it came from a text, so that no path in it may be read.
    pub(crate) is_self_contained: bool,
    /// What a release of it stores.
    pub source: Bundle,
    /// The source of the release that it is an edit of.
    pub(crate) base: Option<Bundle>,
}

impl Project {
    /// Loads a project. It only reads files.
    pub fn load(options: &Options) -> Result<Self, Diagnostic> {
        let mut loader = Loader::new(options, Limits::FILES);
        let (files, scope) = locate(&mut loader, options)?;
        Self::read(loader, options, &files, scope)
    }

    /// Loads a project from one text, with `variables` in the syntax of `.env`. Neither this nor the translation reads
    /// a file or the environment.
    pub fn from_text(
        text: &str,
        name: Option<String>,
        variables: &str,
    ) -> Result<Self, Diagnostic> {
        let options = Options { name, ..Options::default() };
        let mut loader = Loader::new(&options, Limits::TEXT);
        loader.texts = Some([(TEXT_PATH, text), (VARIABLES_PATH, variables)].into());
        let mut scope = Scope { directory: "/".into(), variables: Variables::new() };
        loader.add_variables(&mut scope.variables, &[VARIABLES_PATH.into()], "/")?;
        Self::read(loader, &options, &[TEXT_PATH.into()], scope)
    }

    /// Loads the source of a release, with `variables` in place of stored ones. Like [`Self::from_text`], it reads no file.
    pub fn from_bundle(base: &Bundle, variables: &str) -> Result<Self, Diagnostic> {
        let options = Options {
            name: Some(base.name.clone()),
            current_directory: base.directory.trim_end_matches('/').into(),
            environment: base.variables.clone(),
            profiles: base.profiles.clone(),
            ..Options::default()
        };
        let mut loader = Loader::new(&options, Limits::TEXT);
        let stored = base.documents.iter().chain(&base.env_files).chain(&base.pages);
        loader.texts = Some(
            stored
                .map(|(path, text)| (path.as_str(), text.as_str()))
                .chain([(OVERRIDES_PATH, variables)])
                .collect(),
        );
        let mut overrides = Variables::new();
        loader.add_variables(&mut overrides, &[OVERRIDES_PATH.into()], "/")?;
        let scope = Scope {
            directory: base.directory.clone(),
            variables: base.variables.clone().into_iter().chain(overrides).collect(),
        };
        Ok(Self { base: Some(base.clone()), ..Self::read(loader, &options, &base.files, scope)? })
    }

    fn read(
        mut loader: Loader<'_>,
        options: &Options,
        files: &[String],
        mut scope: Scope,
    ) -> Result<Self> {
        // Of the files with variables to interpolate, only the variables that are used are kept.
        loader.source.env_files.clear();
        let (name, is_named) = project_name(&mut loader, options, files, &scope)?;
        scope.variables.insert("COMPOSE_PROJECT_NAME".into(), name.clone());
        let mut model = loader.project(files, &scope)?;
        add_items(&mut model, options, &scope.directory, &mut loader)?;
        complete(&mut model, PROJECT)?;
        let declared_name = model.str_of("name").to_owned();
        *model.entry("name") = model.place.text(&name);
        normalize::normalize(&mut model, &scope.variables, &mut loader.growth)?;
        let service_names = model.entries_of("services").map(|(it, _)| it.to_owned()).collect();
        enable_profiles(&mut model, options, &scope.variables)?;
        consistency::check(&model, &service_names)?;
        if options.omits_others {
            select(&mut model, &options.services);
        }
        normalize::read_files(&mut model, &mut loader, &scope.variables)?;
        let secrets = model.get("secrets").cloned();
        remove_unused(&mut model);
        complete(&mut model, PROJECT)?;
        let Scope { directory, variables } = scope;
        let mut source = Bundle {
            name: name.clone(),
            directory: directory.clone(),
            files: files.to_vec(),
            profiles: options.profiles.clone(),
            pages: error_pages(&model, &loader),
            ..std::mem::take(&mut loader.source)
        };
        source.complete(&model, &variables);
        let (is_self_contained, warnings) = (loader.texts.is_some(), loader.warnings.into_vec());
        Ok(Self {
            name,
            is_named,
            declared_name,
            directory,
            model,
            service_names,
            secrets,
            variables,
            warnings,
            is_self_contained,
            source,
            base: None,
        })
    }

    /// Starts counting the growth of a translation.
    pub(crate) fn growth(&self) -> Growth {
        Growth::new(if self.is_self_contained { Limits::TEXT } else { Limits::FILES })
    }

    /// Returns what `docker compose config --format json` prints.
    pub fn to_json(&self) -> serde_json::Value {
        let mut model = self.model.clone();
        model.remove("models");
        render(&model, PROJECT)
    }
}

/// Merges [`Options::additions`] like an override file in the current directory, without interpolation.
fn add_items(
    model: &mut Node,
    options: &Options,
    directory: &str,
    loader: &mut Loader<'_>,
) -> Result<()> {
    let Loader { warnings, growth, .. } = loader;
    let (place, home) =
        (Place::of_file("the command line"), options.environment.get("HOME").map(String::as_str));
    let mut canonicalizer =
        Canonicalizer { directory: &options.current_directory, home, warnings, growth };
    for (key, item) in &options.additions {
        let mut addition = place.map([(*key, place.list([place.text(item)]))]);
        canonicalizer.apply(&mut addition, SERVICE)?;
        if let Some(mounts) = addition.get_mut("volumes")
            && let [mount] = mounts.items()
            && mount.str_of("type") == "bind"
            && !mount.is_set("read_only")
        {
            let (mut mount, source) = (mount.clone(), mount.str_of("source").to_owned());
            let is_local = mount.get(RELATIVE).is_some()
                || directory != "/" && Path::new(&source).starts_with(directory);
            // Nothing returns to the client, so a write must fail instead of being lost.
            let effect = if is_local {
                *mount.entry("read_only") = place.plain(true);
                "is mounted read-only, because no write would reach this host; to get a file, write it to stdout"
            } else {
                "is a path of the agent that runs the command, and its files stay there"
            };
            canonicalizer.warnings.push(place.report(format!("{source} {effect}")));
            *mounts = place.list([mount]);
        }
        for name in &options.services {
            if let Some(service) = model.entry("services").get_mut(name) {
                let later = Node { place: service.place.clone(), ..addition.clone() };
                merge(service, later, SERVICE, canonicalizer.growth)?;
            }
        }
    }
    Ok(())
}

/// Returns the Compose files, and their directory and variables.
fn locate(loader: &mut Loader<'_>, options: &Options) -> Result<(Vec<String>, Scope)> {
    let here = &options.current_directory;
    let absolute = |path: &str| if path == "-" { path.into() } else { clean(&resolve(here, path)) };
    let directory_of = |files: &[String]| {
        let first = files.iter().find(|it| *it != "-").map_or(here.as_str(), |it| parent(it));
        absolute(options.project_directory.as_deref().unwrap_or(first))
    };
    let mut env_files = options.env_files.clone();
    if let (true, Some(list)) = (env_files.is_empty(), options.environment.get("COMPOSE_ENV_FILES"))
    {
        env_files = list.split(',').filter(|it| !it.is_empty()).map(Into::into).collect();
    }
    let env_files: Vec<String> = env_files.iter().map(|it| absolute(it)).collect();
    let mut files: Vec<String> = options.files.iter().map(|it| absolute(it)).collect();
    let mut variables = options.environment.clone();
    variables.entry("PWD".into()).or_insert_with(|| here.clone());
    let start = directory_of(&files);
    loader.add_variables(&mut variables, &env_files, &start)?;
    if files.is_empty() {
        files = match variables.get("COMPOSE_FILE").filter(|it| !it.is_empty()) {
            Some(list) => {
                let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|it| !it.is_empty());
                list.split(separator.map_or(":", String::as_str)).map(absolute).collect()
            }
            None => search(&start)?,
        };
    }
    let directory = directory_of(&files);
    if directory != start {
        loader.add_variables(&mut variables, &env_files, &directory)?;
    }
    Ok((files, Scope { directory, variables }))
}

/// Finds the nearest Compose file in a directory or above it, with its override file.
fn search(start: &str) -> Result<Vec<String>> {
    for directory in Path::new(start).ancestors() {
        let find = |names: [&str; 4]| {
            let found = names.into_iter().map(|it| directory.join(it)).find(|it| it.exists());
            found.map(|it| it.to_string_lossy().into_owned())
        };
        if let Some(file) = find(FILE_NAMES) {
            return Ok([file].into_iter().chain(find(OVERRIDE_NAMES)).collect());
        }
    }
    Err(Diagnostic::general(format!(
        "there is no compose.yaml in {start} or above it; name a file with -f"
    )))
}

/// Returns the name of a project, and whether the user has given it.
fn project_name(
    loader: &mut Loader<'_>,
    options: &Options,
    files: &[String],
    scope: &Scope,
) -> Result<(String, bool)> {
    let normalize = |text: &str| {
        let is_allowed = |it: &char| it.is_ascii_alphanumeric() || "_-".contains(*it);
        let kept: String = text.to_lowercase().chars().filter(is_allowed).collect();
        kept.trim_start_matches(['_', '-']).to_owned()
    };
    let given = [options.name.as_ref(), scope.variables.get("COMPOSE_PROJECT_NAME")];
    if let Some(name) = given.into_iter().flatten().find(|it| !it.is_empty()) {
        return Some(normalize(name)).filter(|it| it == name).map(|it| (it, true)).ok_or_else(|| {
            Diagnostic::general(format!(
                "invalid project name '{name}': use lowercase letters, digits, - and _, and start with a letter or digit"
            ))
        });
    }
    let declared = loader.declared_name(files, &scope.variables)?;
    let candidates =
        [(&*declared, true), (scope.directory.rsplit('/').next().unwrap_or_default(), false)];
    let name = candidates
        .map(|(text, is_given)| (normalize(text), is_given))
        .into_iter()
        .find(|(it, _)| !it.is_empty());
    let remedy = if loader.texts.is_some() { "enter a project name" } else { "pass -p NAME" };
    name.ok_or_else(|| {
        Diagnostic::general(format!("the project has no name; add the key `name`, or {remedy}"))
    })
}

/// Removes the services whose profiles are not active.
fn enable_profiles(model: &mut Node, options: &Options, variables: &Variables) -> Result<()> {
    let mut active: BTreeSet<String> = options.profiles.iter().cloned().collect();
    if let (true, Some(list)) = (active.is_empty(), variables.get("COMPOSE_PROFILES")) {
        active.extend(list.split(',').map(|it| it.trim().to_owned()));
    }
    let services = model.entry("services");
    for name in &options.services {
        let service = services
            .get(name)
            .ok_or_else(|| services.error(format!("there is no service '{name}'")))?;
        active.extend(service.items_of("profiles").iter().map(|it| it.as_str().to_owned()));
    }
    services.make_map().retain(|_, service| {
        let own = service.items_of("profiles");
        own.is_empty() || active.contains("*") || own.iter().any(|it| active.contains(it.as_str()))
    });
    Ok(())
}

/// Keeps only the named services, if there are any, and what they depend on.
fn select(model: &mut Node, names: &[String]) {
    let services = model.entry("services");
    let (mut pending, mut kept) = (names.to_vec(), BTreeSet::new());
    while let Some(name) = pending.pop() {
        if let Some(service) = services.get(&name).filter(|_| kept.insert(name)) {
            pending.extend(service.entries_of("depends_on").map(|(it, _)| it.to_owned()));
        }
    }
    services.make_map().retain(|name, _| names.is_empty() || kept.contains(name));
}

/// Counts what a translation repeats: the project's name in each id, and a top-level entry at each reference to it.
pub(crate) fn count_references(model: &Node, growth: &mut Growth) -> Result<()> {
    let (name_bytes, entries_max) = (model.str_of("name").len(), growth.limits.entries);
    if let Some(section) = SECTIONS
        .iter()
        .filter_map(|section| model.get(section))
        .find(|it| it.entries().count() > entries_max)
    {
        return Err(
            section.error(format!("the services use more than {entries_max} of its entries"))
        );
    }
    for (_, service) in model.entries_of("services") {
        let variables = service.entries_of("environment").map(|(_, value)| value.as_str().len());
        if variables.sum::<usize>() > growth.limits.environment_bytes {
            let limit = growth.limits.environment_bytes >> 10;
            return Err(service.error(format!(
                "its environment exceeds {limit} KiB; move large values into `configs`"
            )));
        }
        for (_, value) in service.entries().filter(|(key, _)| *key != "ports") {
            growth.check_lists(value)?;
        }
        let ids = 1 + service.entries_of("depends_on").count();
        growth.add(ids * name_bytes, &service.place)?;
        for section in SECTIONS {
            for (name, reference) in consistency::references(service, section) {
                growth.add(name_bytes, &reference.place)?;
                if let Some(entry) = model.get(section).and_then(|it| it.get(name)) {
                    growth.add_node(entry)?;
                }
            }
        }
    }
    Ok(())
}

fn remove_unused(model: &mut Node) {
    for section in SECTIONS {
        let services = model.entries_of("services");
        let used = services.flat_map(|(_, it)| consistency::references(it, section));
        let mut used: BTreeSet<String> = used.map(|(name, _)| name.to_owned()).collect();
        for (_, key) in ROUTE_REFERENCES.iter().filter(|(own, _)| *own == section) {
            used.extend(
                model.entries_of("services").flat_map(|(_, service)| route_values(service, key)),
            );
        }
        model.entry(section).make_map().retain(|name, _| used.contains(name));
    }
}

/// Iterates over the secrets or configs that a key of a service's routes names. Its containers do not mount them.
fn route_values(service: &Node, key: &str) -> impl Iterator<Item = String> {
    let routes = service.get("x-mesolith").into_iter().flat_map(|extension| {
        extension.get("ingress").into_iter().chain(extension.items_of("ingress"))
    });
    routes.filter_map(move |route| Some(route.get(key)?.as_str().to_owned()))
}

/// Reads the files that routes name as their error pages.
fn error_pages(model: &Node, loader: &Loader<'_>) -> BTreeMap<String, String> {
    let keys: BTreeSet<String> = model
        .entries_of("services")
        .flat_map(|(_, service)| route_values(service, "error_page"))
        .collect();
    let files = keys
        .iter()
        .filter_map(|key| model.get("configs")?.get(key)?.get("file"))
        .filter(|file| loader.is_file(file.as_str()));
    files
        .filter_map(|file| {
            Some((file.as_str().to_owned(), loader.read(file.as_str(), &file.place).ok()?))
        })
        .collect()
}
