//! Tests of excluded agents.

use crate::allocator::{
    Allocate, Exclusion, Exclusions, OfferProposal, ProposeOffers, Question, Recipient,
};
use crate::quota::Amounts;
use crate::resources::{Name, Scalar};
use crate::testing::World;
use crate::{AgentId, Command, Context};

fn context(world: &World) -> Context {
    Context { now: world.now, seed: 0, principal: None, settings: world.settings.clone().into() }
}

/// Creates an unhealthy, a claimed and an ordinary agent.
fn cluster() -> (World, Exclusions) {
    let mut world = World::new();
    let [unhealthy, claimed, _] = [(); 3].map(|()| world.agent("cpus:4;mem:1024"));
    let exclusions = [
        (unhealthy, Exclusion::unhealthy("the disk is full".into())),
        (claimed, Exclusion::claimed("service /api".into())),
    ];
    (world, exclusions.into_iter().collect())
}

#[test]
fn neither_a_cycle_nor_a_module_offers_an_excluded_agent() {
    let (mut world, exclusions) = cluster();
    let framework = world.framework(&["a"]);
    let recipients = vec![Recipient { framework, role: "a".into(), at_most: Amounts::new() }];
    let proposals = vec![OfferProposal { agents: (0..3).map(AgentId).collect(), recipients }];
    let proposed = ProposeOffers { cycle: Allocate::default(), proposals };
    for command in [Command::from(Allocate::default()), proposed.into()] {
        let mut state = world.state.clone();
        exclusions.decide(&mut state, &context(&world), &command).expect("a cycle");
        assert_eq!(state.offers.values().map(|it| it.agent).collect::<Vec<_>>(), [AgentId(2)]);
    }
    let candidates = exclusions.candidates(&world.state, &Allocate::default());
    assert_eq!(candidates.agents, Some(vec![AgentId(2)]));
}

#[test]
fn a_claim_yields_to_a_permanent_cause() {
    let (mut world, exclusions) = cluster();
    let framework = world.framework(&["a"]);
    for (cpus, expected) in
        [(1, ["UNHEALTHY", "CLAIMED", "NEXT"]), (5, ["UNHEALTHY", "TOO_SMALL", "TOO_SMALL"])]
    {
        let needs = [(Name::Cpus, Scalar(cpus * 1000))].into();
        let question = Question { framework, role: None, agent: None, needs };
        let answers = exclusions.explain(&world.state, &context(&world), &question);
        let names = answers[0].agents.iter().map(|(agent, verdict)| {
            exclusions.overriding(*agent, verdict).map_or(verdict.name(), Exclusion::name)
        });
        assert_eq!(names.collect::<Vec<_>>(), expected);
    }
}
