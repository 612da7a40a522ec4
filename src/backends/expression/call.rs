//! Calls functions for the interpreter, with limited work.

use std::borrow::Cow;
use std::cell::Cell;
use std::cmp::Ordering;

use cel::common::types::{CelList, CelMap, CelMapKey, CelString};
use cel::common::value::{CowVal, Val};
use cel::{ExecutionError, FunctionContext, Value};

/// The work that an evaluation may do. A unit takes about a nanosecond; usual preconditions need a few hundred.
///
/// The interpreter counts no steps. Work is charged where large values enter it: variables, functions and loops. It is counted and
/// not timed, so that a login has the same result on every node.
pub(super) const MAX_WORK: usize = 1_000_000;
/// Work for an item of a list, in addition to its bytes.
pub(super) const WORK_PER_ITEM: usize = 100;

thread_local! {
    /// What is left for the evaluation on this thread. The interpreter has no way to pass it to functions.
    static REMAINING: Cell<usize> = const { Cell::new(0) };
}

/// The work that one or more evaluations may do together.
pub(crate) struct WorkBudget {
    remaining: Cell<usize>,
}

impl WorkBudget {
    pub(crate) fn new() -> Self {
        Self {
            remaining: Cell::new(MAX_WORK),
        }
    }

    /// Runs an evaluation. Returns `None` if the budget is exhausted, whatever the result: `||` and `&&` ignore errors.
    pub(super) fn run<T>(&self, evaluate: impl FnOnce() -> T) -> Option<T> {
        REMAINING.set(self.remaining.get());
        let result = evaluate();
        self.remaining.set(REMAINING.get());
        (self.remaining.get() > 0).then_some(result)
    }

    #[cfg(test)]
    pub(super) fn used(&self) -> usize {
        MAX_WORK - self.remaining.get()
    }
}

/// Charges the current evaluation for work that it is about to do.
pub(super) fn charge(work: usize) -> Result<(), String> {
    let remaining = REMAINING.get().saturating_sub(work);
    REMAINING.set(remaining);
    if remaining == 0 {
        return Err("needs too much work".to_owned());
    }
    Ok(())
}

/// The work to read or copy a value.
pub(super) fn cost(value: &(dyn Val + '_)) -> usize {
    if let Some(text) = value.downcast_ref::<CelString>() {
        1 + text.len()
    } else if let Some(list) = value.downcast_ref::<CelList>() {
        list.iter().map(|item| WORK_PER_ITEM + cost(&**item)).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap>() {
        let key_length = |key: &CelMapKey<'_>| match key {
            CelMapKey::String(key) => key.len(),
            _ => 0,
        };
        let entries = map.iter();
        entries
            .map(|(key, item)| WORK_PER_ITEM + key_length(key) + cost(&**item))
            .sum()
    } else {
        1
    }
}

/// Runs a function for the interpreter, and charges for what it reads and returns.
pub(super) fn run_function<'c, 'v>(
    name: &str,
    call: &FunctionContext<'c, 'v>,
    run: impl Fn(&Arguments) -> Result<Value, String>,
) -> Result<CowVal<'c, 'v>, ExecutionError> {
    let error = |message| ExecutionError::function_error(name, message);
    charge(call.args.iter().map(|argument| cost(&**argument)).sum()).map_err(error)?;
    let arguments = call.args.iter().map(|argument| Value::try_from(&**argument));
    let values = arguments.collect::<Result<_, _>>()?;
    let result = run(&Arguments { values }).map_err(error)?;
    let result: Box<dyn Val> = result.try_into()?;
    charge(cost(&*result)).map_err(error)?;
    Ok(CowVal::Owned(result))
}

/// The values for a call. Their number has been checked.
pub(super) struct Arguments {
    pub(super) values: Vec<Value>,
}

impl Arguments {
    pub(super) fn get(&self, index: usize) -> &Value {
        self.values.get(index).unwrap_or(&Value::Null)
    }

    /// A string. EMQX's booleans are strings.
    pub(super) fn text(&self, index: usize) -> Result<&str, String> {
        match self.get(index) {
            Value::String(text) => Ok(text),
            Value::Bool(true) => Ok("true"),
            Value::Bool(false) => Ok("false"),
            _ => Err(self.mismatch(index, "string")),
        }
    }

    /// A value that can be written as a string.
    pub(super) fn any_text(&self, index: usize) -> Result<Cow<'_, str>, String> {
        to_text(self.get(index)).ok_or_else(|| self.mismatch(index, "string or number"))
    }

    pub(super) fn integer(&self, index: usize) -> Result<i64, String> {
        match self.get(index) {
            Value::Int(number) => Some(*number),
            Value::UInt(number) => i64::try_from(*number).ok(),
            _ => None,
        }
        .ok_or_else(|| self.mismatch(index, "integer"))
    }

    pub(super) fn length(&self, index: usize) -> Result<usize, String> {
        usize::try_from(self.integer(index)?).map_err(|_| format!("needs 0 or more as argument {}", index + 1))
    }

    pub(super) fn list(&self, index: usize) -> Result<&[Value], String> {
        match self.get(index) {
            Value::List(items) => Ok(items),
            _ => Err(self.mismatch(index, "list")),
        }
    }

    /// An optional string at the end of the arguments.
    pub(super) fn option<'a>(&'a self, index: usize, default: &'a str) -> Result<&'a str, String> {
        if index < self.values.len() {
            self.text(index)
        } else {
            Ok(default)
        }
    }

    pub(super) fn compare_texts(&self) -> Result<Ordering, String> {
        Ok(self.any_text(0)?.cmp(&self.any_text(1)?))
    }

    pub(super) fn compare_numbers(&self) -> Result<Ordering, String> {
        for index in [0, 1] {
            if !matches!(self.get(index), Value::Int(_) | Value::UInt(_) | Value::Float(_)) {
                return Err(self.mismatch(index, "number"));
            }
        }
        let ordering = self.get(0).partial_cmp(self.get(1));
        ordering.ok_or_else(|| "cannot compare NaN".to_owned())
    }

    pub(super) fn mismatch(&self, index: usize, expected: &str) -> String {
        format!(
            "needs {expected} as argument {}, not {}",
            index + 1,
            self.get(index).type_of()
        )
    }
}

pub(super) fn to_text(value: &Value) -> Option<Cow<'_, str>> {
    Some(match value {
        Value::String(text) => Cow::Borrowed(text),
        Value::Bool(value) => Cow::Owned(value.to_string()),
        Value::Int(number) => Cow::Owned(number.to_string()),
        Value::UInt(number) => Cow::Owned(number.to_string()),
        Value::Float(number) => Cow::Owned(format!("{number:?}")),
        Value::Null => Cow::Borrowed(""),
        _ => return None,
    })
}

/// An error of the interpreter without the values that it contains.
pub(super) fn describe(error: &ExecutionError) -> String {
    match error {
        ExecutionError::FunctionError { function, message } => format!("`{function}` {message}"),
        ExecutionError::NoSuchKey(_) => "a client attribute is missing".to_owned(),
        ExecutionError::NoSuchOverload(overload) => overload.to_string(),
        ExecutionError::UnexpectedType { got, want } => format!("expected {want}, got {got}"),
        ExecutionError::UnsupportedBinaryOperator(operator, left, right) => {
            format!(
                "`{operator}` does not support {} and {}",
                left.type_of(),
                right.type_of()
            )
        }
        ExecutionError::DivisionByZero(_) | ExecutionError::RemainderByZero(_) => "division by zero".to_owned(),
        ExecutionError::Overflow(..) => "a number is out of range".to_owned(),
        ExecutionError::IndexOutOfBounds(_) => "a list index is out of range".to_owned(),
        _ => "an operation does not support its operands".to_owned(),
    }
}
