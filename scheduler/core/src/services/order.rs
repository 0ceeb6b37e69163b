//! Orders services by their dependencies.

use std::collections::BTreeMap;

use crate::model::{Path, State};

/// A vertex of the dependency graph.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node {
    /// A service, or the members of a group.
    Target(Path),
    /// The dependencies that a group passes on to its members. With this vertex, they are visited once and not once
    /// per member.
    Inherited(Path),
    /// A prerequisite. It can be in the same step as the service that waits for it.
    Awaited(Path),
}

/// The depth of each visited vertex; `None` while it is on the current chain.
type Depths = BTreeMap<Node, Option<usize>>;

/// Returns for each root the length of its longest chain of dependencies, or a cycle that a root leads to.
///
/// A group depends on its members. Dependencies that do not exist are ignored.
pub(super) fn depths<'a>(
    state: &State,
    roots: impl Iterator<Item = &'a Path>,
) -> Result<BTreeMap<Path, usize>, Vec<Path>> {
    let mut depths = Depths::new();
    let mut depth = |root: &Path| visit(state, &Node::Target(root.clone()), &mut depths);
    roots.map(|root| Ok((root.clone(), depth(root)?))).collect()
}

/// Searches depth-first without recursion, because a chain can be as long as there are services.
fn visit(state: &State, root: &Node, depths: &mut Depths) -> Result<usize, Vec<Path>> {
    if let Some(Some(known)) = depths.get(root) {
        return Ok(*known);
    }
    let mut chain = vec![(root.clone(), dependencies(state, root), 0)];
    depths.insert(root.clone(), None);
    let mut result = 0;
    while let Some((node, remaining, depth)) = chain.last_mut() {
        let Some(next) = remaining.last().cloned() else {
            result = *depth;
            depths.insert(node.clone(), Some(result));
            chain.pop();
            continue;
        };
        match depths.get(&next) {
            Some(Some(known)) => {
                *depth = (*depth).max(known + usize::from(matches!(next, Node::Target(_))));
                remaining.pop();
            }
            Some(None) => {
                let nodes = chain.into_iter().map(|(node, ..)| node).skip_while(|it| *it != next);
                let mut cycle: Vec<Path> = nodes.filter_map(Node::into_target).collect();
                cycle.extend(cycle.first().cloned());
                return Err(cycle);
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

impl Node {
    fn into_target(self) -> Option<Path> {
        if let Self::Target(path) | Self::Awaited(path) = self { Some(path) } else { None }
    }
}

fn dependencies(state: &State, node: &Node) -> Vec<Node> {
    let of_group = |group: &Path| state.groups.get(group).map_or(&[][..], |it| &it.dependencies);
    let path = match node {
        Node::Inherited(group) => {
            return of_group(group).iter().cloned().map(Node::Target).collect();
        }
        Node::Awaited(path) if state.service(path).is_none() => return Vec::new(),
        Node::Target(path) | Node::Awaited(path) => path,
    };
    let Some(service) = state.service(path) else {
        return state.services_in(path).map(|member| Node::Target(member.id.clone())).collect();
    };
    let inherited = path.ancestors().filter(|it| !of_group(it).is_empty()).map(Node::Inherited);
    let own = service.current.spec.dependencies.iter().cloned().map(Node::Target);
    own.chain(inherited).chain(service.prerequisites().map(|(id, _)| Node::Awaited(id))).collect()
}
