//! Checks of the repository itself. They read sources and documents, and link no product code.

mod builds;
mod conformance;
mod cycles;
mod folders;
mod imports;
mod layers;
mod links;
mod mechanisms;
mod purity;
mod tidy;
mod tree;
