//! The design's invariants that neither the compiler nor a lint can hold: rules for the sources.

mod dependencies;
mod documents;
mod errors;
mod examples;
mod gate;
mod layers;
mod links;
mod lua;
mod public_items;
mod reference;
mod rules;
mod twins;
