//! Lets operators fail for values that they cannot judge.
//!
//! The interpreter answers `false` for them. A client could then choose such a value to pass a negated condition, such as
//! `!(double(username) > 5)`.

use cel::common::ast::operators::{GREATER, GREATER_EQUALS, LESS, LESS_EQUALS};
use cel::common::types::{CelBool, CelDouble, CelList, CelMap, CelNull};
use cel::common::value::{CowVal, Val};
use cel::{ExecutionError, FunctionContext};

/// The symbol of an operator that orders two values.
pub(super) fn ordering_symbol(function: &str) -> Option<&'static str> {
    match function {
        LESS => Some("<"),
        LESS_EQUALS => Some("<="),
        GREATER => Some(">"),
        GREATER_EQUALS => Some(">="),
        _ => None,
    }
}

/// Returns its only argument, which is an operand of `symbol`, unless that is NaN.
pub(super) fn ordered_operand<'c, 'v>(
    symbol: &str,
    call: &mut FunctionContext<'c, 'v>,
) -> Result<CowVal<'c, 'v>, ExecutionError> {
    let value = call.args.remove(0);
    if value.downcast_ref::<CelDouble>().is_some_and(|number| number.is_nan()) {
        return Err(ExecutionError::function_error(symbol, "cannot compare NaN"));
    }
    Ok(value)
}

/// The operator `in`.
pub(super) fn is_in<'c, 'v>(call: &mut FunctionContext<'c, 'v>) -> Result<CowVal<'c, 'v>, ExecutionError> {
    let error = |message: &str| ExecutionError::function_error("in", message);
    let item = call.args.remove(0);
    let collection = call.args.remove(0);
    if collection.downcast_ref::<CelMap>().is_some() && !can_be_key(&*item) {
        return Err(error("needs the name of an attribute on its left"));
    }
    let Some(container) = collection.as_container() else {
        return Err(error("needs a list or `client_attrs` on its right"));
    };
    let is_found = container.contains(&*item)?;
    Ok(CowVal::owned(CelBool::from(is_found)))
}

fn can_be_key(value: &(dyn Val + '_)) -> bool {
    value.downcast_ref::<CelNull>().is_none()
        && value.downcast_ref::<CelList>().is_none()
        && value.downcast_ref::<CelMap>().is_none()
}
