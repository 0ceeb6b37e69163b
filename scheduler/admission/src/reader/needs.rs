//! Derives what an instance requires of an agent from its template and placement.

use std::sync::Arc;

use scheduler_core::model::{
    self, Amounts, Constraint, DiskType, Field, Needs, Operator, STATEFUL_ROLE,
};
use scheduler_core::pattern::Pattern;
use scheduler_core::template::{Disk, Placement, Port, Resources, Rule, Template, Volume};
use statemachine::framework::ROLE_BYTES_MAX;
use statemachine::resources::Scalar;

use super::{Reader, Source, require_level};
use crate::context::Context;
use crate::schema::ITEMS_MAX;

const PREFERENCES_MAX: usize = 16;
const PRIORITY_MAX: i32 = 1_000_000;
/// The maximum number of regular expressions in one definition. Each takes up to 9 KB once it is used.
const PATTERNS_MAX: usize = 64;
/// The maximum number of different regular expressions in one request, which compiles each to validate it.
const REQUEST_PATTERNS_MAX: usize = 2000;

impl Reader<'_> {
    /// Returns the role that a definition gets.
    pub fn role(&self, requested: Option<&str>, is_stateful: bool) -> String {
        let default = &*self.context.options.default_role;
        if let Some(home) = &self.home
            && requested.is_none_or(|it| it == "*" || it == default)
        {
            return home.role(is_stateful).to_owned();
        }
        match requested.unwrap_or(default) {
            "*" if is_stateful => STATEFUL_ROLE.to_owned(),
            role => role.to_owned(),
        }
    }

    pub(super) fn needs(
        &mut self,
        template: &Template,
        placement: &Placement,
        source: &Source<'_>,
    ) -> Needs {
        let Placement {
            role,
            priority,
            constraints,
            preferences,
            avoids_unreserved,
            avoids_reserved,
        } = placement;
        let is_stateful = !template.volumes.is_empty();
        let role = self.role(role.as_deref(), is_stateful || template.has_group_volumes());
        let constraints = self.constraints(constraints, source);
        let volumes = self.volumes(&template.volumes, source);
        let problem = self.check_role(&role).or_else(|| self.check_home_role(&role, is_stateful));
        let mut error = |field: &str, cause: &str| self.report.error((source.locate)(field), cause);
        if let Some(cause) = problem {
            error("placement/role", &cause);
        }
        if !(-PRIORITY_MAX..=PRIORITY_MAX).contains(priority) {
            error("placement/priority", &format!("must be from -{PRIORITY_MAX} to {PRIORITY_MAX}"));
        }
        if *avoids_unreserved && (is_stateful || *avoids_reserved) {
            let cause = "must accept some resources, and unreserved ones with persistent volumes";
            error("placement/avoidsUnreserved", cause);
        }
        let fields: Result<Vec<Field>, String> = match preferences.len() {
            ..=PREFERENCES_MAX => {
                preferences.iter().map(|name| field_of(self.context, name)).collect()
            }
            _ => Err(format!("must be at most {PREFERENCES_MAX}")),
        };
        let preferences =
            fields.inspect_err(|cause| error("placement/preferences", cause)).unwrap_or_default();
        let port = |(task, it): (usize, &Port)| {
            Some(model::Port { task, fixed: Some(it.host?).filter(|it| *it != 0) })
        };
        Needs {
            role: role.as_str().into(),
            accepts_unreserved: !avoids_unreserved,
            accepts_reserved: !avoids_reserved,
            tasks: template.containers.iter().map(|it| amounts(it.resources)).collect(),
            executor: template.pod.as_ref().map(|it| amounts(it.resources)),
            ports: template.ports().filter_map(port).collect(),
            volumes,
            constraints,
            preferences,
        }
    }

    fn volumes(&mut self, given: &[Volume], source: &Source<'_>) -> Vec<model::Volume> {
        let mut volumes: Vec<model::Volume> = given.iter().map(volume).collect();
        let rules = given.iter().enumerate().flat_map(|(index, it)| {
            it.constraints.iter().enumerate().map(move |(position, rule)| (index, position, rule))
        });
        for (count, (index, position, rule)) in rules.enumerate().take(PATTERNS_MAX + 1) {
            let operator = match self.constraint(rule).map(|it| it.operator) {
                _ if count == PATTERNS_MAX => {
                    Err(format!("the volumes can have at most {PATTERNS_MAX} constraints"))
                }
                _ if given[index].disk == Disk::Root => {
                    Err("requires the type path or mount".into())
                }
                Ok(it @ (Operator::Like(_) | Operator::Unlike(_))) if rule.field == "path" => {
                    Ok(it)
                }
                Ok(_) => Err("must be LIKE or UNLIKE on the field path".into()),
                Err(cause) => Err(cause),
            };
            match operator {
                Ok(operator) => volumes[index].roots.push(operator),
                Err(cause) => {
                    let field = format!("template/volumes({index})/constraints({position})");
                    self.report.error((source.locate)(&field), cause);
                }
            }
        }
        volumes
    }

    fn check_role(&self, role: &str) -> Option<String> {
        let listed = self.context.view.settings.roles.as_ref();
        let is_listed = listed.is_none_or(|all| role == "*" || all.iter().any(|it| **it == *role));
        match protocol::role::validate(role) {
            _ if role.len() > ROLE_BYTES_MAX => {
                Some(format!("must be at most {ROLE_BYTES_MAX} bytes long"))
            }
            Err(error) => Some(error.to_string()),
            Ok(()) => (!is_listed).then(|| format!("role '{role}' is not in the master's --roles")),
        }
    }

    fn constraints(&mut self, rules: &[Rule], source: &Source<'_>) -> Vec<Constraint> {
        let is_pattern = |it: &&Rule| it.operator.to_ascii_uppercase().ends_with("LIKE");
        if rules.len() > ITEMS_MAX || rules.iter().filter(is_pattern).count() > PATTERNS_MAX {
            let cause = format!(
                "must be at most {ITEMS_MAX}, with at most {PATTERNS_MAX} regular expressions"
            );
            self.report.error((source.locate)("placement/constraints"), cause);
            return Vec::new();
        }
        let mut constraints = Vec::new();
        for (index, rule) in rules.iter().enumerate() {
            match self.constraint(rule) {
                Ok(constraint) => constraints.push(constraint),
                Err(cause) => {
                    let field = format!("placement/constraints({index})");
                    self.report.error((source.locate)(&field), cause);
                }
            }
        }
        constraints
    }

    fn constraint(&mut self, Rule { field, operator, value }: &Rule) -> Result<Constraint, String> {
        let count = |text: &str| {
            let count = text.parse().ok().filter(|it| *it > 0);
            count.ok_or_else(|| format!("{operator} requires a positive integer"))
        };
        let operator = match (operator.to_ascii_uppercase().as_str(), value.as_deref()) {
            ("UNIQUE", None) => Operator::MaxPer(1),
            ("MAX_PER", Some(value)) => Operator::MaxPer(count(value)?),
            ("GROUP_BY", None | Some("0")) => Operator::GroupBy(0),
            ("GROUP_BY", Some(value)) => Operator::GroupBy(count(value)?),
            ("CLUSTER", None) => Operator::Cluster,
            ("CLUSTER" | "IS", Some(value)) => Operator::Is(value.into()),
            ("LIKE", Some(value)) => Operator::Like(self.pattern(value)?),
            ("UNLIKE", Some(value)) => Operator::Unlike(self.pattern(value)?),
            ("UNIQUE", Some(_)) => return Err("UNIQUE takes no value".into()),
            ("MAX_PER" | "IS" | "LIKE" | "UNLIKE", None) => {
                return Err(format!("{operator} requires a value"));
            }
            _ => {
                let all = "UNIQUE, CLUSTER, GROUP_BY, MAX_PER, IS, LIKE or UNLIKE";
                return Err(format!("the operator must be {all}"));
            }
        };
        Ok(Constraint { field: field_of(self.context, field)?, operator })
    }

    /// Validates a pattern. The result compiles again on first use, so a version that never runs stays small.
    fn pattern(&mut self, text: &str) -> Result<Pattern, String> {
        if !self.patterns.contains(text) {
            if self.patterns.len() >= REQUEST_PATTERNS_MAX {
                return Err(format!(
                    "a request can have at most {REQUEST_PATTERNS_MAX} regular expressions; split it"
                ));
            }
            Pattern::new(text)?;
            self.patterns.insert(text.to_owned());
        }
        Ok(Arc::<str>::from(text).into())
    }
}

fn field_of(context: Context<'_>, name: &str) -> Result<Field, String> {
    Ok(match name {
        "" => return Err("the field must not be empty".into()),
        "hostname" | "@hostname" => Field::Hostname,
        "@region" => Field::Region,
        "@zone" => Field::Zone,
        "@role" => require_level(context, "@role").map(|()| Field::Role)?,
        name => Field::Attribute(name.into()),
    })
}

fn amounts(Resources { cpus, mem, disk, gpus, bandwidth }: Resources) -> Amounts {
    Amounts {
        cpus: cpus.0,
        mem: mem.0,
        disk: disk.0,
        gpus: Scalar::from_f64(gpus.into()),
        bandwidth: bandwidth.0,
    }
}

fn volume(Volume { name, size, max_size, disk, constraints: _ }: &Volume) -> model::Volume {
    model::Volume {
        name: name.as_str().into(),
        size: Scalar::from_f64(*size as f64),
        max_size: max_size.map(|it| Scalar::from_f64(it as f64)),
        disk: match disk {
            Disk::Root => DiskType::Root,
            Disk::Path => DiskType::Path,
            Disk::Mount => DiskType::Mount,
        },
        roots: Vec::new(),
        mount: scheduler_render::volume_mount(name).into(),
    }
}
