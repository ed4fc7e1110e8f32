//! Types and signatures as text that does not depend on internal names.

use std::collections::HashMap;

use rustdoc_types::{
    AssocItemConstraintKind, Function, GenericArg, GenericArgs, GenericBound, GenericParamDefKind, Generics,
    Id, Item, ItemEnum, Path, Term, TraitBoundModifier, Type, WherePredicate,
};

use crate::crates::{Crates, ItemRef};

/// Stands for a type that no program can name. Such a type may change.
pub(crate) const INTERNAL: &str = "{internal}";
const STANDARD: [&str; 3] = ["std", "core", "alloc"];

/// Prints what the definition of one item refers to.
#[derive(Clone, Copy)]
pub(crate) struct Printer<'a> {
    pub(crate) crates: &'a Crates,
    /// One public path for each exported item.
    pub(crate) names: &'a HashMap<ItemRef, &'a str>,
    pub(crate) within: ItemRef,
}

pub(crate) fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    parts.into_iter().collect::<Vec<_>>().join(separator)
}

fn in_angle_brackets(parts: impl IntoIterator<Item = String>) -> String {
    let text = join(parts, ", ");
    if text.is_empty() { text } else { format!("<{text}>") }
}

impl<'a> Printer<'a> {
    pub(crate) fn items(self, ids: impl IntoIterator<Item = &'a Id>) -> impl Iterator<Item = &'a Item> {
        ids.into_iter().filter_map(move |id| self.crates.item(self.within.with_id(*id)))
    }

    pub(crate) fn name(self, item: ItemRef) -> String {
        let Some(definition) = self.crates.definition(item) else {
            // Other crates move their items between private modules.
            return match self.crates.summary(item).map(|summary| summary.path.as_slice()) {
                Some([first, module, .., last]) if STANDARD.contains(&first.as_str()) && last == "Error" => {
                    format!("{module}::{last}")
                }
                Some([first, .., last]) if STANDARD.contains(&first.as_str()) => last.clone(),
                Some([first, .., last]) => format!("{first}::{last}"),
                Some(_) | None => INTERNAL.to_owned(),
            };
        };
        if let Some(name) = self.names.get(&definition) {
            return (*name).to_owned();
        }
        if let Some(Item { inner: ItemEnum::TypeAlias(alias), .. }) = self.crates.item(definition) {
            return Self { within: definition, ..self }.type_(&alias.type_);
        }
        INTERNAL.to_owned()
    }

    pub(crate) fn path(self, path: &Path) -> String {
        self.name(self.within.with_id(path.id)) + &self.arguments(path.args.as_deref())
    }

    pub(crate) fn type_(self, type_: &Type) -> String {
        match type_ {
            Type::ResolvedPath(path) => self.path(path),
            Type::Generic(name) | Type::Primitive(name) => name.clone(),
            Type::DynTrait(object) => {
                let traits = object.traits.iter().map(|bound| self.path(&bound.trait_));
                format!("dyn {}", join(traits.chain(object.lifetime.clone()), " + "))
            }
            Type::FunctionPointer(pointer) => {
                format!(
                    "fn{}",
                    self.call(pointer.sig.inputs.iter().map(|(_, input)| input), pointer.sig.output.as_ref())
                )
            }
            Type::Tuple(types) => self.call(types, None),
            Type::Slice(element) => format!("[{}]", self.type_(element)),
            Type::Array { type_, len } => format!("[{}; {len}]", self.type_(type_)),
            Type::ImplTrait(bounds) => format!("impl {}", self.bounds(bounds)),
            Type::BorrowedRef { lifetime, is_mutable, type_ } => {
                let words = lifetime.iter().cloned().chain(is_mutable.then(|| "mut".to_owned()));
                format!("&{}", join(words.chain([self.type_(type_)]), " "))
            }
            Type::RawPointer { is_mutable, type_ } => {
                format!("*{} {}", if *is_mutable { "mut" } else { "const" }, self.type_(type_))
            }
            Type::QualifiedPath { name, args, self_type, .. } => {
                format!("{}::{name}{}", self.type_(self_type), self.arguments(args.as_deref()))
            }
            Type::Pat { type_, .. } => self.type_(type_),
            Type::Infer => "_".to_owned(),
        }
    }

    pub(crate) fn function(self, name: &str, function: &Function) -> String {
        let Function { sig, generics, header, .. } = function;
        let is_method = sig.inputs.first().is_some_and(|(name, _)| name == "self");
        format!(
            "{}{}{}{name}{}{}",
            if header.is_const { "const " } else { "" },
            if header.is_async { "async " } else { "" },
            if is_method { "method " } else { "fn " },
            self.generics(generics),
            self.call(sig.inputs.iter().map(|(_, input)| input), sig.output.as_ref())
        )
    }

    fn call<'t>(self, inputs: impl IntoIterator<Item = &'t Type>, output: Option<&Type>) -> String {
        let output = output.map(|output| format!(" -> {}", self.type_(output))).unwrap_or_default();
        format!("({}){output}", join(inputs.into_iter().map(|input| self.type_(input)), ", "))
    }

    /// The parameters, and then the predicates of `where`.
    pub(crate) fn generics(self, generics: &Generics) -> String {
        let mut parts = Vec::new();
        for parameter in &generics.params {
            let bounds = match &parameter.kind {
                // An `impl Trait`, which is printed in its argument.
                GenericParamDefKind::Type { is_synthetic: true, .. } => continue,
                GenericParamDefKind::Type { bounds, default: None, .. } => self.bounds(bounds),
                GenericParamDefKind::Type { bounds, default: Some(default), .. } => {
                    format!("{} = {}", self.bounds(bounds), self.type_(default))
                }
                GenericParamDefKind::Lifetime { outlives } => outlives.join(" + "),
                GenericParamDefKind::Const { type_, .. } => self.type_(type_),
            };
            parts.push(if bounds.is_empty() {
                parameter.name.clone()
            } else {
                format!("{}: {bounds}", parameter.name)
            });
        }
        parts.extend(generics.where_predicates.iter().map(|predicate| match predicate {
            WherePredicate::BoundPredicate { type_, bounds, .. } => {
                format!("{}: {}", self.type_(type_), self.bounds(bounds))
            }
            WherePredicate::LifetimePredicate { lifetime, outlives } => {
                format!("{lifetime}: {}", outlives.join(" + "))
            }
            WherePredicate::EqPredicate { lhs, rhs } => format!("{} = {}", self.type_(lhs), self.term(rhs)),
        }));
        in_angle_brackets(parts)
    }

    pub(crate) fn bounds(self, bounds: &[GenericBound]) -> String {
        let bounds = bounds.iter().map(|bound| match bound {
            GenericBound::TraitBound { trait_, modifier: TraitBoundModifier::Maybe, .. } => {
                format!("?{}", self.path(trait_))
            }
            GenericBound::TraitBound { trait_, .. } => self.path(trait_),
            GenericBound::Outlives(lifetime) => lifetime.clone(),
            GenericBound::Use(captured) => format!("use{captured:?}"),
        });
        join(bounds, " + ")
    }

    fn arguments(self, arguments: Option<&GenericArgs>) -> String {
        match arguments {
            Some(GenericArgs::AngleBracketed { args, constraints }) => {
                let arguments = args.iter().map(|argument| match argument {
                    GenericArg::Lifetime(lifetime) => lifetime.clone(),
                    GenericArg::Type(type_) => self.type_(type_),
                    GenericArg::Const(constant) => constant.expr.clone(),
                    GenericArg::Infer => "_".to_owned(),
                });
                in_angle_brackets(arguments.chain(constraints.iter().map(|constraint| {
                    match &constraint.binding {
                        AssocItemConstraintKind::Equality(term) => {
                            format!("{} = {}", constraint.name, self.term(term))
                        }
                        AssocItemConstraintKind::Constraint(bounds) => {
                            format!("{}: {}", constraint.name, self.bounds(bounds))
                        }
                    }
                })))
            }
            Some(GenericArgs::Parenthesized { inputs, output }) => self.call(inputs, output.as_ref()),
            Some(GenericArgs::ReturnTypeNotation) | None => String::new(),
        }
    }

    fn term(self, term: &Term) -> String {
        match term {
            Term::Type(type_) => self.type_(type_),
            Term::Constant(constant) => constant.expr.clone(),
        }
    }
}
