//! The rules of the remembered number.
