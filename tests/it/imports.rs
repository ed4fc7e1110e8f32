//! Which file of a crate may import which.

use std::collections::{BTreeMap, BTreeSet};

use crate::tidy::{code, sources};

/// The modules that each module imports from, as paths such as `plan::facts::roster`.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Every path in the code, with groups such as `a::{b, c::d}` expanded.
fn paths(code: &str) -> Vec<String> {
    let (mut found, mut path, mut open) = (Vec::new(), String::new(), Vec::<String>::new());
    for letter in code.chars() {
        match letter {
            '{' if path.ends_with("::") => {
                open.push(format!("{}{}", open.last().map_or("", String::as_str), std::mem::take(&mut path)));
            }
            _ if letter.is_alphanumeric() || "_:".contains(letter) => path.push(letter),
            _ => {
                found.extend((!path.is_empty()).then(|| {
                    format!("{}{}", open.last().map_or("", String::as_str), std::mem::take(&mut path))
                }));
                if letter == '}' {
                    open.pop();
                }
            }
        }
    }
    found
}

fn graph(files: &BTreeMap<String, String>) -> Graph {
    let module = |file: &str| {
        let path = file.trim_start_matches("src/").trim_end_matches(".rs");
        path.trim_end_matches("/mod").trim_end_matches("/lib").replace('/', "::")
    };
    let is_product =
        |file: &str| !["tests", "samples.rs", "src/lib.rs", "main.rs"].iter().any(|word| file.contains(word));
    let modules: BTreeMap<String, String> = files
        .iter()
        .filter(|(file, _)| is_product(file))
        .map(|(file, text)| (module(file), code(text)))
        .collect();
    let target = |own: &str, code: &str, path: &str| {
        let (first, _) = path.split_once("::")?;
        if !["crate", "super", "self"].contains(&first) && !code.contains(&format!("mod {first};")) {
            return None;
        }
        let mut at: Vec<&str> = own.split("::").collect();
        for name in path.split("::") {
            match name {
                "crate" => at.truncate(1),
                "super" => at.truncate(at.len() - 1),
                "self" => {}
                _ if modules.contains_key(&format!("{}::{name}", at.join("::"))) => at.push(name),
                _ => break,
            }
        }
        Some(at.join("::")).filter(|target| target != own)
    };
    let of =
        |own: &String, code: &String| paths(code).iter().filter_map(|path| target(own, code, path)).collect();
    modules.iter().map(|(own, code)| (own.clone(), of(own, code))).collect()
}

/// What remains when modules that import nothing, or that nothing imports, are removed again and again.
fn circles(mut graph: Graph) -> Graph {
    loop {
        let before = graph.clone();
        for imports in graph.values_mut() {
            imports.retain(|module| before.contains_key(module));
        }
        graph.retain(|module, imports| {
            !imports.is_empty() && before.values().any(|other| other.contains(module))
        });
        if graph == before {
            return graph;
        }
    }
}

#[test]
fn no_crate_has_an_import_circle() {
    let circles = circles(graph(&sources("src/")));
    assert!(circles.is_empty(), "move what these share into a module below them: {circles:#?}");
}

#[test]
fn no_rule_imports_another_and_nothing_below_them_imports_one() {
    // A rule is a module in a subject, or `health`.
    let rule = |module: &str| {
        let names: Vec<&str> = module.strip_prefix("plan::rules::")?.split("::").collect();
        Some(names[..if names[0] == "health" { 1 } else { names.len().min(2) }].join("::"))
    };
    let graph = graph(&sources("src/plan/"));
    assert!(graph["plan::rules"].iter().filter_map(|module| rule(module)).count() > 15, "{graph:#?}");
    for (module, imports) in graph.iter().filter(|(module, _)| *module != "plan::rules") {
        for import in imports.iter().filter(|import| rule(import).is_some()) {
            assert_eq!(
                rule(module),
                rule(import),
                "{module} imports {import}: move what they share to `facts` or `steps`"
            );
        }
    }
}

#[test]
fn a_circle_is_found() {
    let files = |last: &str| {
        [
            ("src/a/lib.rs", "mod b; mod c; fn f() { b::g(); }"),
            ("src/a/b/mod.rs", "use crate::{c::{self, X}};"),
            ("src/a/c.rs", last),
        ]
        .map(|(file, text)| (file.to_owned(), text.to_owned()))
        .into()
    };
    assert_eq!(circles(graph(&files("use std::fmt; // super::f"))).len(), 0);
    assert_eq!(circles(graph(&files("use super::b::g;"))).len(), 2);
    assert_eq!(circles(graph(&files("fn x() { crate::f(); }"))).len(), 3);
}
