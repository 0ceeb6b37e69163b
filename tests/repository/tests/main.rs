//! Checks of the repository itself. They read sources and documents, and link no product code.

mod imports;
mod layers;
mod links;
mod purity;
mod semantics;
mod tidy;
mod tree;
