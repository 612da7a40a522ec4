//! Evaluates a compiled precondition for a client.

use cel::common::ast::IdedExpr;
use cel::{Context, ExecutionError, Value};
use portcullis_model::auth::Credentials;

use super::call::{WorkBudget, describe};
use super::compiler::{Program, compile};
use super::variables::ClientVariables;

/// A compiled precondition.
pub(crate) struct Precondition {
    text: String,
    expression: IdedExpr,
    /// The functions that the expression calls.
    functions: Context<'static, 'static>,
}

impl Precondition {
    /// Compiles an expression. The error says what is wrong, and where.
    pub(crate) fn compile(text: &str) -> Result<Self, String> {
        let Program { expression, functions } = compile(text)?;
        Ok(Self {
            text: text.to_owned(),
            expression,
            functions,
        })
    }

    /// Whether the result is `true`, as a boolean or as EMQX's string. The error contains no property of the client.
    pub(crate) fn holds(&self, credentials: &Credentials) -> Result<bool, String> {
        self.holds_within(credentials, &WorkBudget::new())
    }

    /// Works like [`Self::holds`], for several preconditions that share a budget.
    pub(crate) fn holds_within(&self, credentials: &Credentials, budget: &WorkBudget) -> Result<bool, String> {
        let variables = ClientVariables(credentials);
        let result = budget.run(|| {
            let mut context = self.functions.new_inner_scope();
            context.set_variable_resolver(&variables);
            Value::resolve(&self.expression, &context)
        });
        match result.ok_or("the expression needs too much work for this client")? {
            Ok(Value::Bool(holds)) => Ok(holds),
            Ok(Value::String(text)) => Ok(*text == "true"),
            Ok(other) => Err(format!("the result is {}, not true or false", other.type_of())),
            Err(ExecutionError::NoSuchKey(key)) if self.text.contains(&*key) => {
                Err(format!("client attribute `{key}` is missing"))
            }
            Err(error) => Err(describe(&error)),
        }
    }
}
