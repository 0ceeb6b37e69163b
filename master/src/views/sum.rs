//! Sums many resource sets without quadratic cost.

use statemachine::resources::Resources;

/// Adds `parts` pairwise. Adding them one by one would copy the growing list of port ranges for
/// every part.
pub(crate) fn sum(parts: &[&Resources]) -> Resources {
    let mut total = Resources::default();
    if parts.len() <= 16 {
        for part in parts {
            total.add_all(part);
        }
    } else {
        let (left, right) = parts.split_at(parts.len() / 2);
        total = sum(left);
        total.add_all(&sum(right));
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::convert::resources::read;

    #[test]
    fn pairwise_and_sequential_sums_agree() {
        let task = |port| {
            let text = format!("cpus:0.1;ports:[{port}-{port}]");
            read(&protocol::resource::parse(&text, "*").expect("parsed")).expect("valid")
        };
        let parts: Vec<_> = (0..100).map(|number| task(number * 37 % 151)).collect();
        let mut expected = Resources::default();
        for part in &parts {
            expected.add_all(part);
        }
        assert_eq!(sum(&parts.iter().collect::<Vec<_>>()), expected);
    }
}
