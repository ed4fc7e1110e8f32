//! Changes planted in a small workspace, which exports as Quorate does: from another crate, in a hidden module.

use std::fs;

use crate::crates::Crates;
use crate::listing::Listing;

/// The name of an exported module, its released source, and an edit of that: from, to.
type Change = [&'static str; 4];

const BREAKS: [Change; 14] = [
    ["error", "pub fn A(_: std::io::Error) {}", "io", "fmt"],
    ["field", "pub struct A { pub a: u8 }", "u8", "u8, pub b: u8"],
    ["private_field", "pub struct A { pub a: u8 }", "u8", "u8, b: u8"],
    ["field_type", "pub struct A(pub Option<u8>);", "u8", "u16"],
    ["variant", "pub enum A { B }", "B", "B, #[doc(hidden)] C"],
    ["variant_field", "pub enum A { B { c: u8 } }", "u8", "u8, d: u8"],
    ["non_exhaustive", "pub enum A { B }", "pub", "#[non_exhaustive] pub"],
    ["signature", "pub fn A(_: &u8) {}", "&", "&mut "],
    ["bound", "pub fn A<T>(_: T) where T: Clone {}", "Clone", "Copy"],
    ["alias", "pub type B = u8; pub fn A(_: B) {}", "u8", "u16"],
    ["method", "pub struct A; impl A { pub fn b(&self) {} }", "pub fn", "fn"],
    ["derive", "#[derive(Clone, Copy)] pub struct A;", ", Copy", ""],
    ["send", "pub struct A(std::sync::Arc<u8>);", "sync::Arc", "rc::Rc"],
    ["required_method", "pub trait A {}", "{}", "{ fn b(&self); }"],
];
const COMPATIBLE: [Change; 5] = [
    ["new_method", "pub struct A; impl A {}", "{}", "{ pub fn b(&self) {} }"],
    ["second_private_field", "pub struct A { a: u8 }", "u8", "u8, b: u8"],
    ["provided_method", "pub trait A {}", "{}", "{ fn b(&self) {} }"],
    ["internal_type", "pub struct A(pub B); pub struct B { pub B: u8 }", "B", "C"],
    ["renamed", "mod private { pub struct B; } pub use private::B as A;", "B", "C"],
];

fn list(is_edited: bool, released: Option<&Listing>) -> Listing {
    let (mut inner, mut outer) = (String::new(), String::new());
    for [name, source, from, to] in BREAKS.into_iter().chain(COMPATIBLE) {
        inner +=
            &format!("pub mod {name} {{ {} }}\n", source.replace(from, if is_edited { to } else { from }));
        outer += &format!("#[doc(hidden)] pub mod {name} {{ pub use inner::{name}::A; }}\n");
    }
    let manifest = |name: &str| {
        format!("package = {{ name = '{name}', version = '1.0.0', edition = '2024' }}\nlib.path = 'lib.rs'\n")
    };
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("inner")).unwrap();
    for (file, text) in [
        ("Cargo.toml", manifest("quorate") + "dependencies.inner.path = 'inner'\n[workspace]"),
        ("lib.rs", outer),
        ("inner/Cargo.toml", manifest("inner")),
        ("inner/lib.rs", format!("#![allow(warnings)]\n{inner}")),
    ] {
        fs::write(directory.path().join(file), text).unwrap();
    }
    Listing::of(&Crates::document(directory.path()).unwrap(), released).unwrap()
}

#[test]
fn every_planted_break_is_found_and_no_compatible_change() {
    let released = Listing::parse(&list(false, None).to_string());
    let breaks = released.breaks(&list(true, Some(&released)));
    let mut expected = BREAKS.map(|[name, ..]| format!("quorate::{name}::A"));
    expected.sort();
    let found: Vec<&str> = breaks.iter().filter_map(|text| text.lines().next()).collect();
    assert_eq!(found, expected, "{}", breaks.concat());
}
