//! The syntax that both attributes share: functions, arguments, option tables, key templates.

pub(crate) mod arguments;
pub(crate) mod async_body;
mod async_trait;
pub(crate) mod attribute_order;
pub(crate) mod body;
pub(crate) mod crate_path;
pub(crate) mod function;
pub(crate) mod instrument;
pub(crate) mod key_check;
pub(crate) mod key_expression;
pub(crate) mod key_template;
pub(crate) mod literal;
pub(crate) mod on_cancel;
pub(crate) mod option_table;
pub(crate) mod option_values;
mod runtime_entry;
pub(crate) mod stored_type;
pub(crate) mod validate;
pub(crate) mod written_type;
