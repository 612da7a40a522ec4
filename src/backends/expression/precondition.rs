//! Compiles preconditions, and evaluates them for a client.
//!
//! Compiling checks all that can be checked without a client, and prepares the expression for the interpreter.

use std::collections::HashMap;
use std::mem;
use std::panic::catch_unwind;
use std::sync::{Arc, LazyLock};

use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue, operators};
use cel::common::types::{CelInt, CelMap, CelMapKey, CelString};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use cel::parser::{ParseErrors, Parser};
use cel::{Context, Env, ExecutionError, FunctionContext, Value};
use portcullis_model::auth::Credentials;
use regex::Regex;

use super::call::{Arguments, Budget, charge, cost, describe, run_function};
use super::functions;
use super::functions::FunctionBody;
use super::pattern::{Pattern, constant};

const MAX_BYTES: usize = 4096;
/// A chain of operators becomes a tree as deep as the chain is long. The parser recurses into it.
const MAX_TOKENS: usize = 1000;
const MAX_BRACKETS: usize = 32;
/// The interpreter recurses into the tree, on the stack of a thread that handles requests.
const MAX_DEPTH: usize = 32;

/// Stands for a backslash that is no escape. Unicode reserves it for internal use.
const BACKSLASH: &str = "\u{fdd0}";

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
        let (expression, functions) = compile(text)?;
        Ok(Self {
            text: text.to_owned(),
            expression,
            functions,
        })
    }

    /// Whether the result is `true`, as a boolean or as EMQX's string. The error contains no property of the client.
    pub(crate) fn holds(&self, credentials: &Credentials) -> Result<bool, String> {
        self.holds_within(credentials, &Budget::new())
    }

    /// Like [`Self::holds`], for several preconditions that share a budget.
    pub(crate) fn holds_within(&self, credentials: &Credentials, budget: &Budget) -> Result<bool, String> {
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

type ReadVariable = fn(&Credentials) -> CowVal<'_, '_>;

/// The properties of a client, by our names and by EMQX's where they differ. Absent ones are empty. Secrets are not available.
const VARIABLES: [(&str, ReadVariable); 13] = [
    ("username", |client| string(&client.username)),
    ("client_id", |client| string(&client.client_id)),
    ("clientid", |client| string(&client.client_id)),
    ("listener", |client| string(&client.listener)),
    ("zone", |client| string(&client.zone)),
    ("peer_host", |client| string(&client.peer_host)),
    ("peerhost", |client| string(&client.peer_host)),
    ("peer_port", port),
    ("peerport", port),
    ("cert_common_name", |client| string(&client.cert_common_name)),
    ("cert_subject", |client| string(&client.cert_subject)),
    ("auth_method", |client| string(&client.auth_method)),
    ("client_attrs", attributes),
];

fn string(text: &str) -> CowVal<'_, '_> {
    CowVal::owned(CelString::from(text))
}

fn port(client: &Credentials) -> CowVal<'_, '_> {
    CowVal::owned(CelInt::from(i64::from(client.peer_port)))
}

fn attributes(client: &Credentials) -> CowVal<'_, '_> {
    let entries = client.client_attrs.iter().map(|(key, value)| {
        let value: Box<dyn Val + '_> = Box::new(CelString::from(value.as_str()));
        (CelMapKey::from(key.as_str()), value)
    });
    CowVal::owned(CelMap::from(entries.collect::<HashMap<_, _>>()))
}

/// Checks that a variable exists.
fn check_variable(name: &str) -> Result<(), String> {
    if VARIABLES.iter().any(|(known, _)| *known == name) {
        return Ok(());
    }
    Err(match name {
        "password" | "auth_data" | "exchange" => format!("`{name}` is a secret and not available in expressions"),
        "cn" => "use `cert_common_name` instead of `cn`".to_owned(),
        "dn" => "use `cert_subject` instead of `dn`".to_owned(),
        _ => {
            let known = VARIABLES.map(|(known, _)| known).join(", ");
            format!("there is no variable `{name}`; available are {known}")
        }
    })
}

struct ClientVariables<'c>(&'c Credentials);

impl VariableResolver for ClientVariables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        let (_, read) = VARIABLES.iter().find(|(known, _)| *known == name)?;
        let value = read(self.0);
        charge(cost(&*value)).ok()?;
        Some(value)
    }
}

/// Returns the expression, and the functions that it calls.
fn compile(text: &str) -> Result<(IdedExpr, Context<'static, 'static>), String> {
    static STANDARD: LazyLock<Arc<Env>> =
        LazyLock::new(|| Arc::new(Env::default().with_optional_support(false).with_stdlib()));
    let text = prepare(text)?;
    // No text is known to make the parser panic, but it is generated code with many assertions.
    let parsed = catch_unwind(|| Parser::new().parse_with_source_info(&text));
    let (mut expression, info) = parsed
        .map_err(|_| "the expression cannot be parsed")?
        .map_err(|errors| syntax_error(&errors))?;
    let mut compiler = Compiler {
        functions: Context::with_env(Arc::clone(&STANDARD)),
        loop_variables: Vec::new(),
        nodes: 0,
    };
    match compiler.node(&mut expression, 0) {
        Ok(()) => Ok((expression, compiler.functions)),
        Err((node, message)) => Err(match info.offset_for(node) {
            Some((start, _)) => located(&text, start as usize, &message),
            None => message,
        }),
    }
}

/// Checks the limits, and adapts EMQX's string literals.
///
/// EMQX has no escapes: `'^\d+$'` stands for itself, while CEL refuses `\d`. The backslashes of such a literal are replaced until it
/// is parsed. `\b` and `\?` mean something in both, but not the same.
fn prepare(given: &str) -> Result<String, String> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        constant(
            r#"(?xs) \s+ | //[^\n]*
            | (?: [rR][bB]? | [bB][rR] ) (?: '''.*?''' | """.*?""" | '[^'\n]*' | "[^"\n]*" )
            | [bB]? (?: '''(?:\\.|[^\\])*?''' | """(?:\\.|[^\\])*?""" )
            | (?<literal> '(?:\\.|[^'\\\n])*' | "(?:\\.|[^"\\\n])*" )
            | \w+ | ."#,
        )
    });
    static ESCAPE: LazyLock<Regex> = LazyLock::new(|| {
        constant(r#"\\(?:[afnrtv\\'"`]|[xX][[:xdigit:]]{2}|u[[:xdigit:]]{4}|U[[:xdigit:]]{8}|[0-3][0-7]{2}|([b?]))"#)
    });
    if given.len() > MAX_BYTES {
        return Err(format!("the expression is longer than {MAX_BYTES} bytes"));
    }
    let mut text = String::with_capacity(given.len());
    let mut tokens = 0;
    let mut brackets = 0_usize;
    for token in TOKEN.captures_iter(given) {
        let is_literal = token.name("literal").is_some();
        let token = token.get_match().as_str();
        tokens += usize::from(!token.trim().is_empty());
        match token {
            "(" | "[" | "{" => brackets += 1,
            ")" | "]" | "}" => brackets = brackets.saturating_sub(1),
            _ => {}
        }
        if tokens > MAX_TOKENS {
            return Err(format!("the expression has more than {MAX_TOKENS} words and signs"));
        }
        if brackets > MAX_BRACKETS {
            return Err(format!("the expression nests more than {MAX_BRACKETS} brackets"));
        }
        let has_unknown_escape = ESCAPE.replace_all(token, "").contains('\\');
        let has_escaped_quote = token.contains(r"\'") || token.contains(r#"\""#);
        let ambiguous = ESCAPE.captures_iter(token).find_map(|escape| escape.get(1));
        match ambiguous {
            _ if !is_literal => text.push_str(token),
            // Only CEL can escape a quote.
            _ if has_unknown_escape && !has_escaped_quote => text.push_str(&token.replace('\\', BACKSLASH)),
            None => text.push_str(token),
            Some(escape) => {
                let escape = escape.as_str();
                let message =
                    format!("`\\{escape}` differs between CEL and EMQX; `r` before the string keeps the backslash");
                return Err(located(&text, text.len(), &message));
            }
        }
    }
    Ok(text)
}

/// A message with the position of a byte of the text.
fn located(text: &str, offset: usize, message: &str) -> String {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {line}, column {column}: {message}")
}

/// The first error; it is often the cause of the others.
fn syntax_error(errors: &ParseErrors) -> String {
    match errors.errors.first() {
        Some(error) if error.pos.0 > 0 => {
            let message = error.msg.trim_start_matches("Syntax error: ").replace(BACKSLASH, "\\");
            format!("line {}, column {}: {message}", error.pos.0, error.pos.1)
        }
        _ => "the expression cannot be parsed".to_owned(),
    }
}

/// A function as the interpreter calls it.
type Function =
    Box<dyn for<'c, 'v> Fn(&mut FunctionContext<'c, 'v>) -> Result<CowVal<'c, 'v>, ExecutionError> + Send + Sync>;

/// The id of a node, and what is wrong with it.
type CompileError = (u64, String);

struct Compiler {
    functions: Context<'static, 'static>,
    loop_variables: Vec<String>,
    /// Nodes so far.
    nodes: usize,
}

impl Compiler {
    fn node(&mut self, node: &mut IdedExpr, depth: usize) -> Result<(), CompileError> {
        let id = node.id;
        let error = |message: String| Err((id, message));
        if depth > MAX_DEPTH {
            return error(format!("the expression nests deeper than {MAX_DEPTH}"));
        }
        self.nodes += 1;
        match &mut node.expr {
            Expr::Literal(LiteralValue::Bytes(_)) | Expr::Map(_) | Expr::Struct(_) | Expr::Unspecified => {
                error("maps, messages and bytes are not supported".to_owned())
            }
            Expr::Literal(LiteralValue::String(text)) => {
                *text = text.replace(BACKSLASH, "\\").into();
                Ok(())
            }
            Expr::Literal(_) => Ok(()),
            Expr::Ident(name) if is_accumulator(name) || self.loop_variables.contains(name) => Ok(()),
            Expr::Ident(name) => check_variable(name).or_else(error),
            Expr::Select(select) => {
                self.node(&mut select.operand, depth + 1)?;
                match &select.operand.expr {
                    Expr::Ident(name) if name != "client_attrs" && !self.loop_variables.contains(name) => {
                        error(format!("`{name}` has no fields; only `client_attrs` has"))
                    }
                    _ => Ok(()),
                }
            }
            Expr::List(list) => list.elements.iter_mut().try_for_each(|item| self.node(item, depth + 1)),
            Expr::Call(call) => self.call(id, call, depth),
            Expr::Comprehension(comprehension) => {
                let before = self.nodes;
                self.loop_variables.push(comprehension.iter_var.clone());
                self.node(&mut comprehension.loop_step, depth + 1)?;
                self.loop_variables.pop();
                let work_per_item = self.nodes - before;
                self.node(&mut comprehension.iter_range, depth + 1)?;
                self.charge_loop(&mut comprehension.iter_range, work_per_item)
            }
        }
    }

    fn call(&mut self, id: u64, call: &mut CallExpr, depth: usize) -> Result<(), CompileError> {
        // `x.f(y)` and `f(x, y)` are the same.
        if let Some(target) = call.target.take() {
            call.args.insert(0, *target);
        }
        for argument in &mut call.args {
            self.node(argument, depth + 1)?;
        }
        if is_interpreted(call) {
            return Ok(());
        }
        let &(name, ref arguments, body) = functions::find(&call.func_name).map_err(|message| (id, message))?;
        let fewest = *arguments.start();
        let most = *arguments.end();
        let given = call.args.len();
        if !arguments.contains(&given) {
            let expected = match most {
                _ if fewest == most => fewest.to_string(),
                usize::MAX => format!("at least {fewest}"),
                _ => format!("{fewest} to {most}"),
            };
            return Err((id, format!("`{name}` takes {expected} arguments, not {given}")));
        }
        let function: Function = match body {
            FunctionBody::Standard => return Ok(()),
            FunctionBody::StandardMethod => {
                call.target = Some(Box::new(call.args.remove(0)));
                return Ok(());
            }
            FunctionBody::Plain(run) => Box::new(move |call| run_function(name, call, run)),
            FunctionBody::Regex(run) => {
                let pattern = call.args.remove(1);
                let Expr::Literal(LiteralValue::String(text)) = &pattern.expr else {
                    return Err((pattern.id, format!("the pattern of `{name}` must be a string literal")));
                };
                let pattern = Pattern::compile(text.inner()).map_err(|message| (pattern.id, message))?;
                Box::new(move |call| run_function(name, call, |arguments: &Arguments| run(&pattern, arguments)))
            }
            FunctionBody::Lenient(run) => {
                let arguments = mem::take(&mut call.args);
                Box::new(move |call| Ok(CowVal::Owned(run(&arguments, call.ptx)?.try_into()?)))
            }
        };
        self.define(id, call, function)
    }

    /// Lets a loop charge for its work before it starts.
    fn charge_loop(&mut self, items: &mut IdedExpr, work_per_item: usize) -> Result<(), CompileError> {
        let id = items.id;
        let mut call = CallExpr {
            func_name: "loop".to_owned(),
            target: None,
            args: vec![mem::take(items)],
        };
        let function: Function = Box::new(move |call| {
            let items = call.args.remove(0);
            charge(cost(&*items).saturating_mul(work_per_item)).map_err(|message| call.error(message))?;
            Ok(items)
        });
        self.define(id, &mut call, function)?;
        *items = IdedExpr {
            id,
            expr: Expr::Call(call),
        };
        Ok(())
    }

    /// Gives each call a function of its own, which can hold what was prepared for it.
    fn define(&mut self, id: u64, call: &mut CallExpr, function: Function) -> Result<(), CompileError> {
        call.func_name = format!("{}@{id}", call.func_name);
        self.functions
            .add_function::<Function, _>(&call.func_name, function)
            .map_err(|error| (id, error.to_string()))
    }
}

/// The variable in which the interpreter collects the result of a loop.
fn is_accumulator(name: &str) -> bool {
    name.starts_with('@')
}

/// Whether the interpreter does a call by itself. It does so with all operators but `+`, which can create large values.
fn is_interpreted(call: &CallExpr) -> bool {
    if call.func_name == operators::ADD {
        return matches!(call.args.first(), Some(IdedExpr { expr: Expr::Ident(name), .. }) if is_accumulator(name));
    }
    let is_part_of_name = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
    !call.func_name.chars().all(is_part_of_name)
}
