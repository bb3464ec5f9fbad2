//! Checks the public API of the client library against its recorded interface. Also the task
//! `record`, which adds new items to all recorded interfaces.
//!
//! The other interfaces are checked by tests beside the code that they describe (crate
//! `compat-check`). The public items come from the output of `rustdoc`, which the crate
//! `public-api` reads.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use serde_json::Value;
use strongroom_compat_check::{Comparison, Item, RECORD, advice_for_break, compare, merged, path};

use crate::{
    cargo::cargo,
    check, prerequisites, root,
    steps::{self, StepRunner},
};

/// Crates whose items are used by Rust programs, with their names there. `rustdoc-json` names them, too.
const CRATES: [&str; 1] = ["strongroom-client"];
/// The cargo arguments that run the tests of the recorded interfaces, whose names end with
/// `_as_recorded`. The test for JSON output is a scenario, and the others are beside the code.
const TESTS: [&str; 9] =
    ["test", "--workspace", "--lib", "--test", "it", "--test", "scenarios", "--", "_as_recorded"];

/// Adds new items to the recorded interfaces.
pub(crate) fn run() -> anyhow::Result<bool> {
    prerequisites::ensure()?;
    let mut steps = StepRunner::new();
    steps.step("interfaces", || {
        let mut test = cargo(TESTS);
        test.env(RECORD, "1");
        steps::run(test)
    });
    steps.step("public items of the client", || {
        check::document()?;
        for name in CRATES {
            let items = items(name)?;
            let path = path(name);
            let record = std::fs::read_to_string(&path).unwrap_or_default();
            require_compatible(name, &record, &items)?;
            std::fs::write(&path, merged(&record, &items))?;
        }
        Ok(())
    });
    Ok(steps.finish())
}

/// Checks the client library's public items against their recorded interface.
///
/// # Errors
///
/// The error names each item that was removed or changed.
pub(crate) fn check() -> anyhow::Result<()> {
    for name in CRATES {
        let record = std::fs::read_to_string(path(name)).context("the record of public items")?;
        require_compatible(name, &record, &items(name)?)?;
    }
    Ok(())
}

fn require_compatible(name: &str, record: &str, items: &[Item]) -> anyhow::Result<()> {
    let Comparison { broken, .. } = compare(record, items);
    if broken.is_empty() {
        return Ok(());
    }
    bail!(
        "programs that use the last release of {name} would no longer compile:\n      {}\n    {}",
        broken.join("\n      "),
        advice_for_break(name)
    )
}

/// The public items of one of our crates, as [`check::document`] found them.
fn items(name: &str) -> anyhow::Result<Vec<Item>> {
    let json = root().join(check::TARGET).join("doc").join(name.replace('-', "_") + ".json");
    let provided =
        provided(&serde_json::from_slice(&std::fs::read(&json).context("the JSON of rustdoc")?)?);
    let api = public_api::Builder::from_rustdoc_json(json).omit_blanket_impls(true).build();
    let api = api.context(
        "can't read rustdoc's JSON: `public-api` in Cargo.toml must match the compiler in \
         rust-toolchain.toml",
    )?;
    Ok(grouped(api.items().map(ToString::to_string).filter(|line| is_recorded(line)), &provided))
}

/// The methods of traits that have a default, as `::Trait::method`. `public-api` does not show that.
fn provided(rustdoc: &Value) -> Vec<String> {
    let (index, mut found) = (&rustdoc["index"], Vec::new());
    for owner in index.as_object().into_iter().flat_map(|all| all.values()) {
        let ids = owner["inner"]["trait"]["items"].as_array().into_iter().flatten();
        for method in ids.map(|id| &index[id.to_string()]) {
            if method["inner"]["function"]["has_body"] == true {
                let [owner, method] = [owner, method].map(|it| it["name"].as_str().unwrap_or("?"));
                found.push(format!("::{owner}::{method}"));
            }
        }
    }
    found
}

/// Returns whether a line belongs in the recorded interface. Automatic traits that follow from
/// private fields and are hardly ever needed are left out, so they may change.
fn is_recorded(line: &str) -> bool {
    const OF_THE_COMPILER: [&str; 4] =
        ["Freeze", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe"];
    let asked = line.strip_prefix("impl ").and_then(|rest| rest.split(" for ").next());
    !asked.is_some_and(|name| {
        name.starts_with('!') || OF_THE_COMPILER.iter().any(|last| name.ends_with(last))
    })
}

/// Lines as `public-api` writes them, each with a name and its description: a function's parameters
/// and result, a field's type.
fn grouped(lines: impl Iterator<Item = String>, provided: &[String]) -> Vec<Item> {
    let mut all = BTreeMap::<String, BTreeSet<String>>::new();
    for line in lines {
        let (name, meaning) = split(&line);
        all.entry(name.to_owned()).or_default().extend(meaning.map(str::to_owned));
    }
    let names: BTreeSet<String> = all.keys().cloned().collect();
    let items = all.into_iter().map(|(name, meanings)| {
        let (burdened, has_default) =
            (burdened(&name, &names), provided.iter().any(|it| name.ends_with(it)));
        let item = meanings.into_iter().fold(Item::new(name), Item::with);
        match burdened {
            _ if has_default => item.with("has a default"),
            Some(parent) => item.burdening(parent),
            None => item,
        }
    });
    items.collect()
}

fn split(line: &str) -> (&str, Option<&str>) {
    let is_impl = line.starts_with("impl") || line.starts_with("unsafe impl");
    let is_function = line.contains("fn ");
    let end = match () {
        () if is_impl => None,
        () if is_function => line.find(['(', '<']),
        () => line.find(": ").or_else(|| line.find('(')),
    };
    match end {
        Some(end) => (&line[..end], Some(line[end..].trim_start_matches(": "))),
        None => (line, None),
    }
}

/// Returns the type whose users a new item would break, because they match every variant, name
/// every field, or implement every method.
fn burdened(name: &str, names: &BTreeSet<String>) -> Option<String> {
    if let Some((parent, _)) = name.strip_prefix("pub fn ").and_then(|name| name.rsplit_once("::"))
    {
        let of_trait = format!("pub trait {parent}");
        return names.contains(&of_trait).then_some(of_trait);
    }
    let (parent, _) = name.strip_prefix("pub ")?.rsplit_once("::")?;
    if parent.contains(' ') {
        return None;
    }
    let [of_enum, of_struct] = ["enum", "struct"].map(|kind| format!("pub {kind} {parent}"));
    // Users of a constructor don't name the fields.
    let constructed = names.contains(&format!("pub fn {parent}::new"));
    if names.contains(&of_enum) {
        Some(of_enum)
    } else if names.contains(&of_struct) && !constructed {
        Some(of_struct)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str = "\
pub enum c::Way
pub c::Way::Left
pub fn c::Client::new | (&c::Config) -> Self
pub struct c::Client
pub struct c::Pair
pub c::Pair::first | u8
";

    /// The record after these lines are replaced.
    fn broken(change: &[(&str, &str)]) -> Vec<String> {
        let lines = [
            "pub enum c::Way",
            "pub c::Way::Left",
            "pub struct c::Client",
            "pub fn c::Client::new(&c::Config) -> Self",
            "pub struct c::Pair",
            "pub c::Pair::first: u8",
        ];
        let lines = lines.map(|line| {
            let changed = change.iter().find(|(from, _)| *from == line).map(|(_, to)| *to);
            changed.unwrap_or(line).to_owned()
        });
        let added =
            change.iter().filter(|(from, _)| from.is_empty()).map(|(_, to)| (*to).to_owned());
        compare(RECORD, &grouped(lines.into_iter().chain(added), &[])).broken
    }

    #[test]
    fn an_item_that_is_gone_or_altered_is_named() {
        assert_eq!(broken(&[]), <[String; 0]>::default());
        let renamed = broken(&[("pub struct c::Client", "pub struct c::Customer")]);
        assert_eq!(renamed, ["`pub struct c::Client` is gone"]);
        let new = "pub fn c::Client::new(&c::Config) -> Self";
        let altered = broken(&[(new, "pub fn c::Client::new(c::Config) -> Self")]);
        let text = "`pub fn c::Client::new` is no longer `(&c::Config) -> Self` but \
                    `pub fn c::Client::new | (c::Config) -> Self`";
        assert_eq!(altered, [text]);
        assert_eq!(broken(&[("pub c::Pair::first: u8", "pub c::Pair::first: u16")]).len(), 1);
    }

    #[test]
    fn a_new_variant_or_field_is_a_break_where_users_name_them_all() {
        assert_eq!(broken(&[("", "pub c::Way::Right")]).len(), 1);
        assert_eq!(broken(&[("", "pub c::Pair::second: u8")]).len(), 1);
        // Made by its constructor.
        assert_eq!(broken(&[("", "pub c::Client::name: u8")]), <[String; 0]>::default());
        assert_eq!(broken(&[("", "pub fn c::Client::name(&self)")]), <[String; 0]>::default());
    }

    #[test]
    fn a_method_of_a_trait_is_a_break_unless_it_has_a_default() {
        let broken = |record: &str, has_body: bool| {
            let rustdoc = serde_json::json!({ "index": {
                "1": { "name": "Source", "inner": { "trait": { "items": [2] } } },
                "2": { "name": "read", "inner": { "function": { "has_body": has_body } } },
            } });
            let lines = ["pub trait c::Source", "pub fn c::Source::read(&self)"].map(str::to_owned);
            compare(record, &grouped(lines.into_iter(), &provided(&rustdoc))).broken.len()
        };
        let later = "pub trait c::Source\npub fn c::Source::read | (&self) | has a default\n";
        for record in ["pub trait c::Source\n", later] {
            assert_eq!([broken(record, true), broken(record, false)], [0, 1], "{record}");
        }
    }

    #[test]
    fn what_the_compiler_finds_out_about_private_fields_is_not_recorded() {
        assert!(is_recorded("impl core::marker::Send for c::Client"));
        assert!(!is_recorded("impl !core::marker::Freeze for c::Client"));
        assert!(!is_recorded("impl core::panic::unwind_safe::UnwindSafe for c::Client"));
    }
}
