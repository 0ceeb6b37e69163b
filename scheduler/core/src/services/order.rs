//! Orders services by their dependencies.

use std::collections::BTreeMap;

use crate::model::{Path, State};

/// The depth of each visited path; `None` while it is on the current chain.
type Depths = BTreeMap<Path, Option<usize>>;

/// Returns for each root the length of its longest chain of dependencies, or a cycle that a root leads to.
///
/// A group depends on its members. Dependencies that do not exist are ignored.
pub(super) fn depths<'a>(
    state: &State,
    roots: impl Iterator<Item = &'a Path>,
) -> Result<BTreeMap<Path, usize>, Vec<Path>> {
    let mut depths = Depths::new();
    roots.map(|root| Ok((root.clone(), visit(state, root, &mut depths)?))).collect()
}

/// Searches depth-first without recursion, because a chain can be as long as there are services.
fn visit(state: &State, root: &Path, depths: &mut Depths) -> Result<usize, Vec<Path>> {
    let mut chain = vec![(root.clone(), dependencies(state, root), 0)];
    depths.insert(root.clone(), None);
    let mut result = 0;
    while let Some((path, remaining, depth)) = chain.last_mut() {
        let Some(next) = remaining.last().cloned() else {
            result = *depth;
            depths.insert(path.clone(), Some(result));
            chain.pop();
            continue;
        };
        match depths.get(&next) {
            Some(Some(known)) => {
                *depth = (*depth).max(known + 1);
                remaining.pop();
            }
            Some(None) => {
                let cycle = chain.into_iter().map(|(path, ..)| path).skip_while(|it| *it != next);
                return Err(cycle.chain([next.clone()]).collect());
            }
            None => {
                depths.insert(next.clone(), None);
                let remaining = dependencies(state, &next);
                chain.push((next, remaining, 0));
            }
        }
    }
    Ok(result)
}

fn dependencies(state: &State, path: &Path) -> Vec<Path> {
    let Some(service) = state.service(path) else {
        return state.services_in(path).map(|member| member.id.clone()).collect();
    };
    let groups = path.ancestors().filter_map(|group| state.groups.get(&group));
    let inherited = groups.flat_map(|group| &group.dependencies);
    service.current.spec.dependencies.iter().chain(inherited).cloned().collect()
}
