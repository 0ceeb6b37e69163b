//! Converts and validates `OfferConstraints`.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::v1::scheduler::AttributeConstraint;
use protocol::v1::scheduler::attribute_constraint::predicate::{self, Predicate as WirePredicate};
use protocol::v1::scheduler::attribute_constraint::selector::{
    PseudoattributeType, Selector as WireSelector,
};
use protocol::v1::scheduler::offer_constraints::RoleConstraints;
use protocol::v1::scheduler::offer_constraints::role_constraints::Group as WireGroup;
use protocol::v1::scheduler::{OfferConstraints as Wire, attribute_constraint};
use statemachine::Role;
use statemachine::offer::{
    Constraint, Group, OfferConstraints, PATTERNS_MAX, Pattern, Predicate, Selector,
};

use crate::wire::validate::size;

/// Maximum number of constraints over all roles of a framework. Mesos has no limit.
const CONSTRAINTS_MAX: usize = 10_000;

/// Validates and converts the offer constraints of a framework with these roles.
pub(crate) fn read(roles: &[Role], wire: Option<&Wire>) -> Result<OfferConstraints, String> {
    if let Some(wire) = wire {
        size::message("OfferConstraints", wire, size::FRAMEWORK_BYTES_MAX)?;
    }
    let mut constraints = BTreeMap::new();
    let mut count = 0;
    for (role, given) in wire.into_iter().flat_map(|wire| &wire.role_constraints) {
        let role = Role::from(role.as_str());
        if !roles.contains(&role) {
            return Err(format!(
                "Offer constraints name role '{role}', which is not contained in the set of roles"
            ));
        }
        count += given.groups.iter().map(|group| group.attribute_constraints.len()).sum::<usize>();
        if count > CONSTRAINTS_MAX {
            return Err(format!("Offer constraints exceed the limit of {CONSTRAINTS_MAX}"));
        }
        let groups = read_role(given).map_err(|cause| {
            format!("Offer constraints of role '{role}' are not valid: {cause}")
        })?;
        constraints.insert(role, groups);
    }
    let constraints = OfferConstraints(Arc::new(constraints));
    let patterns = constraints.patterns();
    if patterns > PATTERNS_MAX {
        return Err(format!(
            "Offer constraints have {patterns} patterns, and the limit is {PATTERNS_MAX} \
             (TextEquals does not count)"
        ));
    }
    Ok(constraints)
}

fn read_role(given: &RoleConstraints) -> Result<Vec<Group>, String> {
    if given.groups.is_empty() {
        return Err("there must be a group".to_owned());
    }
    let group = |group: &WireGroup| {
        if group.attribute_constraints.is_empty() {
            return Err("there must be a constraint in each group".to_owned());
        }
        group.attribute_constraints.iter().map(read_constraint).collect()
    };
    given.groups.iter().map(group).collect()
}

fn read_constraint(given: &AttributeConstraint) -> Result<Constraint, String> {
    let selector = match &given.selector.selector {
        None => return Err("a selector must be set".to_owned()),
        Some(WireSelector::AttributeName(name)) => Selector::Attribute(name.as_str().into()),
        Some(WireSelector::PseudoattributeType(number)) => {
            match PseudoattributeType::try_from(*number) {
                Ok(PseudoattributeType::Hostname) => Selector::Hostname,
                Ok(PseudoattributeType::Region) => Selector::Region,
                Ok(PseudoattributeType::Zone) => Selector::Zone,
                Ok(PseudoattributeType::Unknown) | Err(_) => {
                    return Err("unknown pseudoattribute".to_owned());
                }
            }
        }
    };
    let pattern = |text: &str| Pattern::new(text).map_err(|error| error.to_string());
    let predicate = match &given.predicate.predicate {
        None => return Err("a predicate must be set".to_owned()),
        Some(WirePredicate::Exists(_)) => Predicate::Exists,
        Some(WirePredicate::NotExists(_)) => Predicate::NotExists,
        Some(WirePredicate::TextEquals(it)) => Predicate::TextEquals(it.value.as_str().into()),
        Some(WirePredicate::TextNotEquals(it)) => {
            Predicate::TextNotEquals(it.value.as_str().into())
        }
        Some(WirePredicate::TextMatches(it)) => Predicate::TextMatches(pattern(&it.regex)?),
        Some(WirePredicate::TextNotMatches(it)) => Predicate::TextNotMatches(pattern(&it.regex)?),
    };
    Ok(Constraint { selector, predicate })
}

/// Converts offer constraints back to their message.
pub(crate) fn write(constraints: &OfferConstraints) -> Wire {
    let group = |group: &Group| WireGroup {
        attribute_constraints: group.iter().map(write_constraint).collect(),
    };
    let role = |(role, groups): (&Role, &Vec<Group>)| {
        (role.to_string(), RoleConstraints { groups: groups.iter().map(group).collect() })
    };
    Wire { role_constraints: constraints.0.iter().map(role).collect() }
}

fn write_constraint(constraint: &Constraint) -> AttributeConstraint {
    let pseudo = |it: PseudoattributeType| WireSelector::PseudoattributeType(it as i32);
    let selector = match &constraint.selector {
        Selector::Attribute(name) => WireSelector::AttributeName(name.to_string()),
        Selector::Hostname => pseudo(PseudoattributeType::Hostname),
        Selector::Region => pseudo(PseudoattributeType::Region),
        Selector::Zone => pseudo(PseudoattributeType::Zone),
    };
    let predicate = match &constraint.predicate {
        Predicate::Exists => WirePredicate::Exists(predicate::Exists {}),
        Predicate::NotExists => WirePredicate::NotExists(predicate::NotExists {}),
        Predicate::TextEquals(text) => {
            WirePredicate::TextEquals(predicate::TextEquals { value: text.to_string() })
        }
        Predicate::TextNotEquals(text) => {
            WirePredicate::TextNotEquals(predicate::TextNotEquals { value: text.to_string() })
        }
        Predicate::TextMatches(pattern) => WirePredicate::TextMatches(predicate::TextMatches {
            regex: pattern.as_str().to_owned(),
        }),
        Predicate::TextNotMatches(pattern) => {
            let regex = pattern.as_str().to_owned();
            WirePredicate::TextNotMatches(predicate::TextNotMatches { regex })
        }
    };
    AttributeConstraint {
        selector: attribute_constraint::Selector { selector: Some(selector) },
        predicate: attribute_constraint::Predicate { predicate: Some(predicate) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::json;

    /// Checks that these groups for role `a` are valid, or that the error contains `cause`.
    fn check(groups: &str, cause: &str) {
        let text = format!(r#"{{"role_constraints":{{"a":{{"groups":{groups}}}}}}}"#);
        let wire: Wire = json::from_slice(text.as_bytes()).expect("constraints");
        match read(&["a".into()], Some(&wire)) {
            Ok(constraints) => {
                assert_eq!(cause, "", "{text}");
                assert_eq!(write(&constraints), wire);
            }
            Err(found) => assert!(!cause.is_empty() && found.contains(cause), "{text}: {found}"),
        }
    }

    #[test]
    fn constraints_round_trip() {
        let constraint = |selector: &str, predicate: &str| {
            format!(
                r#"[{{"attribute_constraints":[{{"selector":{selector},"predicate":{predicate}}}]}}]"#
            )
        };
        let rack = r#"{"attribute_name":"rack"}"#;
        for predicate in [
            r#"{"exists":{}}"#,
            r#"{"not_exists":{}}"#,
            r#"{"text_equals":{"value":"a"}}"#,
            r#"{"text_not_equals":{"value":"a"}}"#,
            r#"{"text_matches":{"regex":"a.*"}}"#,
            r#"{"text_not_matches":{"regex":"a.*"}}"#,
        ] {
            check(&constraint(rack, predicate), "");
        }
        for pseudo in ["HOSTNAME", "REGION", "ZONE"] {
            let selector = format!(r#"{{"pseudoattribute_type":"{pseudo}"}}"#);
            check(&constraint(&selector, r#"{"exists":{}}"#), "");
        }
        let unknown = r#"{"pseudoattribute_type":"UNKNOWN"}"#;
        check(&constraint(unknown, r#"{"exists":{}}"#), "pseudoattribute");
        check(&constraint("{}", r#"{"exists":{}}"#), "a selector must be set");
        check(&constraint(rack, "{}"), "a predicate must be set");
        check(&constraint(rack, r#"{"text_matches":{"regex":"("}}"#), "pattern '(' is not valid");
        let matches = r#"{"text_matches":{"regex":"a"}}"#;
        let one = format!(r#"{{"selector":{rack},"predicate":{matches}}}"#);
        let many = |count| {
            let all = vec![one.as_str(); count].join(",");
            format!(r#"[{{"attribute_constraints":[{all}]}}]"#)
        };
        check(&many(PATTERNS_MAX), "");
        check(&many(PATTERNS_MAX + 1), "1001 patterns, and the limit is 1000");
        check("[]", "there must be a group");
        check(r#"[{"attribute_constraints":[]}]"#, "a constraint in each group");
    }

    #[test]
    fn constraints_must_name_a_subscribed_role() {
        let wire = Wire { role_constraints: [("b".to_owned(), RoleConstraints::default())].into() };
        let cause = read(&["a".into()], Some(&wire)).expect_err("an unknown role");
        assert!(cause.contains("role 'b', which is not contained"), "{cause}");
        assert_eq!(read(&[], None), Ok(OfferConstraints::default()));
    }
}
