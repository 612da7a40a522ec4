//! Checks all that can be checked without a client, and prepares an expression for the interpreter.

use std::mem;
use std::panic::catch_unwind;
use std::sync::{Arc, LazyLock};

use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue, operators};
use cel::common::value::CowVal;
use cel::parser::{ParseErrors, Parser};
use cel::{Context, Env, ExecutionError, FunctionContext};
use ipnet::IpNet;
use portcullis_model::auth::{parse_address, parse_network};

use super::call::{Arguments, charge, cost, run_function};
use super::functions;
use super::functions::FunctionBody;
use super::operators::{is_in, ordered_operand, ordering_symbol};
use super::pattern::Pattern;
use super::source::{BACKSLASH, located, prepare};
use super::variables::check_variable;

/// The interpreter recurses into the tree, on the stack of a thread that handles requests.
const MAX_DEPTH: usize = 32;

/// An expression, and the functions that it calls.
pub(super) struct Program {
    pub(super) expression: IdedExpr,
    pub(super) functions: Context<'static, 'static>,
}

pub(super) fn compile(text: &str) -> Result<Program, String> {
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
        Ok(()) => Ok(Program {
            expression,
            functions: compiler.functions,
        }),
        Err(CompileError { node, message }) => Err(match info.offset_for(node) {
            Some((start, _)) => located(&text, start as usize, &message),
            None => message,
        }),
    }
}

/// The first error; it is often the cause of the others.
fn syntax_error(errors: &ParseErrors) -> String {
    if let Some(error) = errors.errors.first() {
        let (line, column) = error.pos;
        if line > 0 {
            let message = error.msg.trim_start_matches("Syntax error: ").replace(BACKSLASH, "\\");
            return format!("line {line}, column {column}: {message}");
        }
    }
    "the expression cannot be parsed".to_owned()
}

/// A function as the interpreter calls it.
type Function =
    Box<dyn for<'c, 'v> Fn(&mut FunctionContext<'c, 'v>) -> Result<CowVal<'c, 'v>, ExecutionError> + Send + Sync>;

/// The id of a node, and what is wrong with it.
struct CompileError {
    node: u64,
    message: String,
}

impl CompileError {
    const fn at(node: u64, message: String) -> Self {
        Self { node, message }
    }
}

struct Compiler {
    functions: Context<'static, 'static>,
    loop_variables: Vec<String>,
    /// The number of nodes that have been compiled.
    nodes: usize,
}

impl Compiler {
    fn node(&mut self, node: &mut IdedExpr, depth: usize) -> Result<(), CompileError> {
        let id = node.id;
        let error = |message: String| Err(CompileError::at(id, message));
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
        if let Some(symbol) = ordering_symbol(&call.func_name) {
            for operand in &mut call.args {
                self.refuse_nan(operand, symbol)?;
            }
        }
        if call.func_name == operators::IN {
            return self.define(id, call, Box::new(is_in));
        }
        if is_interpreted(call) {
            return Ok(());
        }

        let entry = functions::find(&call.func_name).map_err(|message| CompileError::at(id, message))?;
        entry
            .check_argument_count(call.args.len())
            .map_err(|message| CompileError::at(id, message))?;
        let name = entry.name;
        let function: Function = match entry.body {
            FunctionBody::Standard => return Ok(()),
            FunctionBody::StandardMethod => {
                call.target = Some(Box::new(call.args.remove(0)));
                return Ok(());
            }
            FunctionBody::Plain(run) => Box::new(move |call| run_function(name, call, run)),
            FunctionBody::Regex(run) => {
                let pattern = call.args.remove(1);
                let Expr::Literal(LiteralValue::String(text)) = &pattern.expr else {
                    return Err(CompileError::at(
                        pattern.id,
                        format!("the pattern of `{name}` must be a string literal"),
                    ));
                };
                let pattern =
                    Pattern::compile(text.inner()).map_err(|message| CompileError::at(pattern.id, message))?;
                Box::new(move |call| run_function(name, call, |arguments: &Arguments| run(&pattern, arguments)))
            }
            FunctionBody::Networks => {
                let networks = call
                    .args
                    .split_off(1)
                    .iter()
                    .map(network)
                    .collect::<Result<Vec<_>, _>>()?;
                let contains = move |arguments: &Arguments| {
                    charge(networks.len())?;
                    // A client without an IP address, such as one on a Unix socket, is in no network.
                    let address = parse_address(arguments.text(0)?);
                    let is_inside =
                        address.is_some_and(|address| networks.iter().any(|network| network.contains(&address)));
                    Ok(is_inside.into())
                };
                Box::new(move |call| run_function(name, call, &contains))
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
        let function: Function = Box::new(move |call| {
            let items = call.args.remove(0);
            charge(cost(&*items).saturating_mul(work_per_item)).map_err(|message| call.error(message))?;
            Ok(items)
        });
        self.pass_through(items, "loop", function)
    }

    /// Lets a comparison fail if this operand is NaN, which no literal is.
    fn refuse_nan(&mut self, operand: &mut IdedExpr, symbol: &'static str) -> Result<(), CompileError> {
        if matches!(operand.expr, Expr::Literal(_)) {
            return Ok(());
        }
        let function: Function = Box::new(move |call| ordered_operand(symbol, call));
        self.pass_through(operand, "operand", function)
    }

    /// Replaces a node by a call of `function` with that node.
    fn pass_through(&mut self, node: &mut IdedExpr, name: &str, function: Function) -> Result<(), CompileError> {
        let id = node.id;
        let mut call = CallExpr {
            func_name: name.to_owned(),
            target: None,
            args: vec![mem::take(node)],
        };
        self.define(id, &mut call, function)?;
        *node = IdedExpr {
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
            .map_err(|error| CompileError::at(id, error.to_string()))
    }
}

/// A mistake in a network must show when the expression is stored, and not at a login.
fn network(argument: &IdedExpr) -> Result<IpNet, CompileError> {
    let network = match &argument.expr {
        Expr::Literal(LiteralValue::String(text)) => parse_network(text.inner()),
        _ => None,
    };
    let why = "a network must be a string literal such as '10.20.0.0/16' or 'fd00::/8'";
    network.ok_or_else(|| CompileError::at(argument.id, why.to_owned()))
}

/// The variable in which the interpreter collects the result of a loop.
fn is_accumulator(name: &str) -> bool {
    name.starts_with('@')
}

/// Whether the interpreter can do a call by itself. It can with all operators but `+`, which can create large values.
fn is_interpreted(call: &CallExpr) -> bool {
    if call.func_name == operators::ADD {
        return matches!(call.args.first(), Some(IdedExpr { expr: Expr::Ident(name), .. }) if is_accumulator(name));
    }
    let is_part_of_name = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
    !call.func_name.chars().all(is_part_of_name)
}
