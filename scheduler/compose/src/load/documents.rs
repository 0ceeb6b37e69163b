//! Reads documents, and follows their `include` and `extends`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use super::files::{self, parent};
use super::{Options, SECTIONS};
use crate::limits::Limits;
use crate::model::{Canonicalizer, PROJECT, SERVICE, merge};
use crate::node::{Diagnostics, Node, Place, Result, Value};
use crate::syntax::dotenv::{self, Variables};
use crate::syntax::growth::Growth;
use crate::syntax::variables::{Lookup, expand};
use crate::yaml;

/// The maximum length of a chain of `include`, and of `extends`.
const DEPTH_MAX: usize = 32;
/// The maximum number of times that one project uses a Compose file.
const USES_MAX: usize = 1000;
/// The maximum growth of a project by interpolation.
const INTERPOLATED_BYTES_MAX: usize = 64 << 20;

/// What the files of a project, or of an included one, are read with.
pub(super) struct Scope {
    pub(super) directory: String,
    pub(super) variables: Variables,
}

pub(super) struct Loader<'a> {
    options: &'a Options,
    pub(super) warnings: Diagnostics,
    pub(super) growth: Growth,
    /// If set, these texts by their paths stand for the whole filesystem.
    pub(super) texts: Option<BTreeMap<&'a str, &'a str>>,
    /// What it has read.
    pub(super) source: super::Bundle,
    /// The parsed files. Standard input can be read only once.
    parsed: BTreeMap<String, Vec<Node>>,
    /// The files whose `include` is being followed.
    including: Vec<String>,
    /// The unset variables that have caused a warning.
    reported: BTreeSet<String>,
    uses: usize,
    copied_bytes: usize,
    interpolated_bytes: usize,
}

impl<'a> Loader<'a> {
    pub(super) fn new(options: &'a Options, limits: Limits) -> Self {
        Self {
            options,
            warnings: Diagnostics::default(),
            growth: Growth::new(limits),
            texts: None,
            source: super::Bundle::default(),
            parsed: BTreeMap::new(),
            including: Vec::new(),
            reported: BTreeSet::new(),
            uses: 0,
            copied_bytes: 0,
            interpolated_bytes: 0,
        }
    }

    /// Returns the name of a file in messages.
    fn shown<'p>(&self, path: &'p str) -> &'p str {
        let below = path.strip_prefix(&self.options.current_directory);
        below.and_then(|it| it.strip_prefix('/')).unwrap_or(path)
    }

    pub(super) fn read(&self, path: &str, referrer: &Place) -> Result<String> {
        let text = match self.texts.as_ref().map(|all| all.get(path)) {
            None => files::read(path),
            Some(Some(text)) => files::decode(text.as_bytes()),
            Some(None) => {
                Err(io::Error::other("there are no local files; put everything into one"))
            }
        };
        text.map_err(|it| referrer.report(format!("cannot read {}: {it}", self.shown(path))))
    }

    pub(super) fn is_file(&self, path: &str) -> bool {
        self.texts.as_ref().map_or_else(|| Path::new(path).is_file(), |all| all.contains_key(path))
    }

    fn warn_of_unset(&mut self, names: BTreeSet<String>, place: &Place) {
        for name in names.into_iter().filter(|it| self.reported.insert(it.clone())) {
            let remedy = "set it, or write $$ for a dollar sign";
            self.warnings.push(
                place.report(format!("the variable {name} is unset, and becomes empty; {remedy}")),
            );
        }
    }

    /// Adds the variables of an environment file, which `referrer` names, to `into`.
    pub(super) fn env_file(
        &mut self,
        (path, referrer): (&str, &Place),
        is_raw: bool,
        outer: Lookup<'_>,
        into: &mut Variables,
    ) -> Result<()> {
        let (text, shown, mut unset) =
            (self.read(path, referrer)?, self.shown(path), BTreeSet::new());
        let bytes = dotenv::parse((&text, shown), is_raw, outer, into, &mut unset)?;
        self.warn_of_unset(unset, &Place::of_file(shown));
        self.growth.add(text.len().max(bytes), referrer)?;
        self.source.env_files.insert(path.into(), text);
        Ok(())
    }

    /// Adds the variables that are still unset from `files`, or else from the `.env` of `directory`.
    pub(super) fn add_variables(
        &mut self,
        variables: &mut Variables,
        files: &[String],
        directory: &str,
    ) -> Result<()> {
        let is_disabled =
            variables.get("COMPOSE_DISABLE_ENV_FILE").is_some_and(|it| it == "1" || it == "true");
        let default = Some(format!("{directory}/.env"));
        let default = default.filter(|it| files.is_empty() && !is_disabled && self.is_file(it));
        let mut found = Variables::new();
        for path in files.iter().chain(&default) {
            self.env_file(
                (path, &Place::of_file("")),
                false,
                &|it| variables.get(it).map(String::as_str),
                &mut found,
            )?;
        }
        found.append(variables);
        *variables = found;
        Ok(())
    }

    fn documents(&mut self, path: &str, referrer: &Place) -> Result<Vec<Node>> {
        self.uses += 1;
        if self.uses > USES_MAX {
            return Err(referrer.report(format!(
                "the project includes or extends files more than {USES_MAX} times"
            )));
        }
        if !self.parsed.contains_key(path) {
            let text = self.read(path, referrer)?;
            let documents = yaml::parse_compose(&text, self.shown(path), self.growth.limits)?;
            if let Some(other) = documents.iter().find(|it| !it.is_map()) {
                return Err(other.error("expected a mapping with keys such as `services`"));
            }
            self.source.documents.insert(path.into(), text);
            self.parsed.insert(path.into(), documents);
        }
        let copy = |it: &Node| {
            yaml::copy(it, 0, &mut self.copied_bytes, self.growth.limits)
                .map_err(|cause| it.error(cause))
        };
        self.parsed[path].iter().map(copy).collect()
    }

    /// Returns the last `name` in the files, or an empty text.
    pub(super) fn declared_name(
        &mut self,
        files: &[String],
        variables: &Variables,
    ) -> Result<String> {
        let mut last = None;
        for path in files {
            let documents = self.documents(path, &Place::of_file(""))?;
            last = documents.into_iter().rev().find_map(|mut it| it.remove("name")).or(last);
        }
        let Some(mut name) = last else { return Ok(String::new()) };
        self.interpolate(&mut name, variables)?;
        Ok(name.as_str().into())
    }

    fn interpolate(&mut self, node: &mut Node, variables: &Variables) -> Result<()> {
        match &mut node.value {
            Value::List(all) => {
                all.iter_mut().try_for_each(|it| self.interpolate(it, variables))?;
            }
            Value::Map(all) => {
                all.values_mut().try_for_each(|it| self.interpolate(it, variables))?;
            }
            Value::Plain(text) | Value::Text(text) if text.contains('$') => {
                let mut unset = BTreeSet::new();
                let expanded =
                    expand(text, &|it| variables.get(it).map(String::as_str), &mut unset);
                let expanded = expanded.map_err(|it| node.error(it))?;
                self.interpolated_bytes += expanded.len();
                let bytes_max = INTERPOLATED_BYTES_MAX.min(self.growth.limits.bytes);
                if self.interpolated_bytes > bytes_max {
                    let limit = bytes_max >> 20;
                    return Err(node.error(format!(
                        "the project's variables expand to more than {limit} MiB"
                    )));
                }
                node.value = Value::Text(expanded);
                self.warn_of_unset(unset, &node.place);
            }
            _ => {}
        }
        Ok(())
    }

    /// Interpolates a document, and gives it the long syntax.
    fn prepare(
        &mut self,
        document: &mut Node,
        directory: &str,
        variables: &Variables,
    ) -> Result<()> {
        self.interpolate(document, variables)?;
        let home = self.options.environment.get("HOME").map(String::as_str);
        Canonicalizer { directory, home, warnings: &mut self.warnings, growth: &mut self.growth }
            .apply(document, PROJECT)
    }

    /// Merges the files of one project.
    pub(super) fn project(&mut self, files: &[String], scope: &Scope) -> Result<Node> {
        let model = self.merged(files, scope, &Place::of_file(""))?;
        if model.entries().next().is_none() {
            let file = self.shown(files.first().map_or("", String::as_str));
            return Err(Place::of_file(file).report("the file is empty; add `services`"));
        }
        Ok(model)
    }

    fn merged(&mut self, files: &[String], scope: &Scope, referrer: &Place) -> Result<Node> {
        let mut model = referrer.map::<&str>([]);
        for path in files {
            if self.including.contains(path) {
                return Err(referrer.report(format!("{} includes itself", self.shown(path))));
            } else if self.including.len() > DEPTH_MAX {
                return Err(referrer
                    .report(format!("`include` is nested more than {DEPTH_MAX} levels deep")));
            }
            self.including.push(path.clone());
            for mut document in self.documents(path, referrer)? {
                self.prepare(&mut document, &scope.directory, &scope.variables)?;
                document.remove("version");
                let mut document = self.with_included(document, scope)?;
                if document
                    .entries_of("services")
                    .any(|(_, service)| service.get("extends").is_some())
                {
                    let written = document.clone();
                    for (name, service) in document.entries_of_mut("services") {
                        *service =
                            self.extended(&written, name, &service.place, &scope.variables, 0)?;
                    }
                }
                merge(&mut model, document, PROJECT, &mut self.growth)?;
                if let Some(Node { value: Value::Map(all), place, .. }) = model.get("services") {
                    self.growth
                        .limits
                        .check_services(all.len())
                        .map_err(|cause| place.report(cause))?;
                }
            }
            self.including.pop();
        }
        for (_, service) in model.entries_of_mut("services") {
            if let Some(build) =
                service.get_mut("build").filter(|it| it.is_map() && it.get("context").is_none())
            {
                *build.entry("context") = build.place.text(&scope.directory);
            }
        }
        Ok(model)
    }

    /// Merges a document into what it includes.
    fn with_included(&mut self, mut document: Node, scope: &Scope) -> Result<Node> {
        let Some(include) = document.remove("include") else { return Ok(document) };
        for entry in include.items() {
            let texts = |key| {
                entry.items_of(key).iter().map(|it| it.as_str().to_owned()).collect::<Vec<_>>()
            };
            let paths = texts("path");
            let first = paths.first().ok_or_else(|| entry.error("the key 'path' is missing"))?;
            let directory = entry.get("project_directory").map_or(parent(first), Node::as_str);
            let mut variables = scope.variables.clone();
            let added = self.add_variables(&mut variables, &texts("env_file"), directory);
            added.map_err(|it| if it.file.is_empty() { entry.error(it.message) } else { it })?;
            let inner = Scope { directory: directory.into(), variables };
            let mut included = self.merged(&paths, &inner, &entry.place)?;
            included.make_map().retain(|key, _| {
                SECTIONS.contains(&key.as_str()) || key == "services" || key == "models"
            });
            merge(&mut included, document, PROJECT, &mut self.growth)?;
            document = included;
        }
        Ok(document)
    }

    /// Returns a service of a document, merged into the one that it extends.
    fn extended(
        &mut self,
        document: &Node,
        name: &str,
        referrer: &Place,
        variables: &Variables,
        depth: usize,
    ) -> Result<Node> {
        let found = document.get("services").and_then(|it| it.get(name));
        let found = found
            .ok_or_else(|| referrer.report(format!("there is no service '{name}' to extend")))?;
        let mut service = yaml::copy(found, 0, &mut self.copied_bytes, self.growth.limits)
            .map_err(|it| found.error(it))?;
        let Some(extends) = service.remove("extends").filter(|it| !it.is_null()) else {
            return Ok(service);
        };
        if depth >= DEPTH_MAX {
            return Err(extends.error(format!(
                "`extends` forms a cycle, or a chain of more than {DEPTH_MAX} services"
            )));
        }
        let mut other = extends.place.map::<&str>([]);
        if let Some(file) = extends.get("file") {
            for mut document in self.documents(file.as_str(), &file.place)? {
                document.make_map().retain(|key, _| key == "services");
                self.prepare(&mut document, parent(file.as_str()), variables)?;
                merge(&mut other, document, PROJECT, &mut self.growth)?;
            }
        }
        let source = if extends.get("file").is_some() { &other } else { document };
        let mut base =
            self.extended(source, extends.str_of("service"), &extends.place, variables, depth + 1)?;
        merge(&mut base, service, SERVICE, &mut self.growth)?;
        Ok(base)
    }
}
