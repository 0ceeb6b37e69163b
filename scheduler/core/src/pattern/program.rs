//! Compiles a parsed pattern, and matches it by backtracking. Every limit is a count, so all masters agree on a result.

use std::sync::Arc;

use super::class::Class;
use super::parse::{Anchor, Cause, Isolation, Node};

/// The maximum number of nodes after counted repetitions are expanded.
const NODES_MAX: usize = 2000;
/// The maximum number of instructions that one match executes. Each uses a constant amount of memory.
const STEPS_MAX: usize = 50_000;

#[derive(Debug)]
enum Instruction {
    Class(Arc<Class>),
    Anchor(Anchor),
    /// Continues at the first address, and on failure at the second.
    Split(usize, usize),
    Jump(usize),
    /// Stores the position in a register.
    Save(usize),
    /// Completes a group: copies the register with its start, and stores the position after it.
    Close(usize),
    /// Jumps if the position is still that of a register, which ends a loop over an empty match.
    JumpIfStalled(usize, usize),
    Backreference {
        register: usize,
        is_caseless: bool,
    },
    /// Runs the instructions that follow up to their `Accept`, and continues at the address.
    Isolated(Isolation, usize),
    Accept,
}

#[derive(Debug, Default)]
pub(super) struct Program {
    instructions: Vec<Instruction>,
    /// The first of each group's three registers: its open start, and the start and end of its last match.
    groups: Vec<Option<usize>>,
    registers: usize,
    nodes: usize,
}

impl Program {
    pub(super) fn compile(node: &Node) -> Result<Self, Cause> {
        let mut program = Self::default();
        program.emit(node)?;
        program.push(Instruction::Accept);
        Ok(program)
    }

    /// Returns whether the whole text matches, or `None` after too many steps.
    pub(super) fn matches(&self, text: &str) -> Option<bool> {
        let (registers, trail) = (vec![None; self.registers], Vec::new());
        let mut matcher = Matcher { program: self, text, registers, trail, steps: STEPS_MAX };
        Some(matcher.run(0, 0, Some(text.len())).ok()?.is_some())
    }

    fn push(&mut self, instruction: Instruction) -> usize {
        self.instructions.push(instruction);
        self.instructions.len() - 1
    }

    /// Leaves room for an instruction whose addresses are not known yet.
    fn reserve(&mut self) -> usize {
        self.push(Instruction::Accept)
    }

    fn group_register(&mut self, group: usize) -> usize {
        self.groups.resize(self.groups.len().max(group + 1), None);
        *self.groups[group].get_or_insert_with(|| {
            self.registers += 3;
            self.registers - 3
        })
    }

    fn emit(&mut self, node: &Node) -> Result<(), Cause> {
        self.nodes += 1;
        if self.nodes > NODES_MAX {
            return Err("it is too large");
        }
        match node {
            Node::Class(class) => self.instructions.push(Instruction::Class(class.clone())),
            Node::Anchor(anchor) => self.instructions.push(Instruction::Anchor(*anchor)),
            Node::Sequence(nodes) => nodes.iter().try_for_each(|it| self.emit(it))?,
            Node::Alternatives(nodes) => self.alternatives(nodes)?,
            Node::Capture(group, body) => {
                let register = self.group_register(*group);
                self.push(Instruction::Save(register));
                self.emit(body)?;
                self.push(Instruction::Close(register));
            }
            Node::Backreference { group, is_caseless } => {
                let register = self.group_register(*group);
                self.push(Instruction::Backreference { register, is_caseless: *is_caseless });
            }
            Node::Repeat { body, minimum, maximum, is_lazy } => {
                (0..*minimum).try_for_each(|_| self.emit(body))?;
                self.optional(body, maximum.map(|it| it - minimum), *is_lazy)?;
            }
            Node::Isolated(isolation, body) => {
                let start = self.reserve();
                self.emit(body)?;
                let end = self.push(Instruction::Accept) + 1;
                self.instructions[start] = Instruction::Isolated(*isolation, end);
            }
        }
        Ok(())
    }

    fn alternatives(&mut self, nodes: &[Node]) -> Result<(), Cause> {
        let Some((last, others)) = nodes.split_last() else { return Ok(()) };
        let mut jumps = Vec::new();
        for node in others {
            let split = self.reserve();
            self.emit(node)?;
            jumps.push(self.reserve());
            self.instructions[split] = Instruction::Split(split + 1, self.instructions.len());
        }
        self.emit(last)?;
        for jump in jumps {
            self.instructions[jump] = Instruction::Jump(self.instructions.len());
        }
        Ok(())
    }

    /// Emits up to `count` repetitions, or any number.
    fn optional(&mut self, body: &Node, count: Option<u32>, is_lazy: bool) -> Result<(), Cause> {
        let mut splits = Vec::new();
        if let Some(count) = count {
            for _ in 0..count {
                splits.push(self.reserve());
                self.emit(body)?;
            }
        } else {
            let (split, register) = (self.reserve(), self.registers);
            self.registers += 1;
            self.push(Instruction::Save(register));
            self.emit(body)?;
            self.push(Instruction::JumpIfStalled(register, self.instructions.len() + 2));
            self.push(Instruction::Jump(split));
            splits.push(split);
        }
        let end = self.instructions.len();
        for split in splits {
            let (first, second) = if is_lazy { (end, split + 1) } else { (split + 1, end) };
            self.instructions[split] = Instruction::Split(first, second);
        }
        Ok(())
    }
}

struct TooManySteps;

struct Matcher<'a> {
    program: &'a Program,
    text: &'a str,
    registers: Vec<Option<usize>>,
    /// The earlier values of the registers, for backtracking.
    trail: Vec<(usize, Option<usize>)>,
    steps: usize,
}

impl Matcher<'_> {
    /// Returns the end of the first match that starts at a byte offset, and ends at `end` if that is given.
    fn run(
        &mut self,
        address: usize,
        start: usize,
        end: Option<usize>,
    ) -> Result<Option<usize>, TooManySteps> {
        let (program, base) = (self.program, self.trail.len());
        let mut choices = vec![(address, start, base)];
        while let Some((mut address, mut at, trail)) = choices.pop() {
            self.undo(trail);
            loop {
                self.spend(1)?;
                address += 1;
                let next = match &program.instructions[address - 1] {
                    Instruction::Accept if end.is_none_or(|it| it == at) => return Ok(Some(at)),
                    Instruction::Split(first, second) => {
                        choices.push((*second, at, self.trail.len()));
                        Some((*first, at))
                    }
                    other => self.execute(other, address, at)?,
                };
                let Some(next) = next else { break };
                (address, at) = next;
            }
        }
        self.undo(base);
        Ok(None)
    }

    /// Returns the next address and position, or `None` if the instruction fails.
    fn execute(
        &mut self,
        instruction: &Instruction,
        next: usize,
        at: usize,
    ) -> Result<Option<(usize, usize)>, TooManySteps> {
        let (before, after) = self.text.split_at(at);
        let advance = |bytes: usize| (next, at + bytes);
        Ok(match *instruction {
            Instruction::Class(ref class) => after
                .chars()
                .next()
                .filter(|it| class.contains(*it))
                .map(|it| advance(it.len_utf8())),
            Instruction::Anchor(anchor) => holds(anchor, before, after).then_some((next, at)),
            Instruction::Jump(target) => Some((target, at)),
            Instruction::Save(register) => {
                self.store(register, Some(at));
                Some((next, at))
            }
            Instruction::Close(register) => {
                self.store(register + 1, self.registers[register]);
                self.store(register + 2, Some(at));
                Some((next, at))
            }
            Instruction::JumpIfStalled(register, target) => {
                Some((if self.registers[register] == Some(at) { target } else { next }, at))
            }
            Instruction::Backreference { register, is_caseless } => {
                let bounds = self.registers[register + 1].zip(self.registers[register + 2]);
                let earlier = bounds.and_then(|(start, end)| self.text.get(start..end));
                let Some(earlier) = earlier else { return Ok(None) };
                self.spend(earlier.len())?;
                let is_same =
                    |it: &&str| *it == earlier || is_caseless && it.eq_ignore_ascii_case(earlier);
                after.get(..earlier.len()).filter(is_same).map(|it| advance(it.len()))
            }
            Instruction::Isolated(Isolation::Atomic, target) => {
                self.run(next, at, None)?.map(|end| (target, end))
            }
            Instruction::Isolated(Isolation::Ahead(expected), target) => {
                (self.run(next, at, None)?.is_some() == expected).then_some((target, at))
            }
            Instruction::Isolated(Isolation::Behind(expected, length_max), target) => {
                let earlier = before.char_indices().rev().take(length_max);
                let starts = [at].into_iter().chain(earlier.map(|it| it.0));
                let mut ends = starts.map(|start| self.run(next, start, Some(at)));
                let found = ends.find_map(Result::transpose).transpose()?;
                (found.is_some() == expected).then_some((target, at))
            }
            Instruction::Split(..) | Instruction::Accept => None,
        })
    }

    fn spend(&mut self, steps: usize) -> Result<(), TooManySteps> {
        self.steps = self.steps.checked_sub(steps).ok_or(TooManySteps)?;
        Ok(())
    }

    fn store(&mut self, register: usize, value: Option<usize>) {
        self.trail.push((register, std::mem::replace(&mut self.registers[register], value)));
    }

    fn undo(&mut self, length: usize) {
        for (register, value) in self.trail.drain(length..).rev() {
            self.registers[register] = value;
        }
    }
}

fn holds(anchor: Anchor, before: &str, after: &str) -> bool {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    match anchor {
        Anchor::Start => before.is_empty(),
        Anchor::End => after.is_empty(),
        Anchor::LastLineEnd => match after {
            "" | "\r\n" | "\r" | "\u{85}" | "\u{2028}" | "\u{2029}" => true,
            "\n" => !before.ends_with('\r'),
            _ => false,
        },
        Anchor::WordBoundary(expected) => {
            (before.ends_with(is_word) != after.starts_with(is_word)) == expected
        }
    }
}
