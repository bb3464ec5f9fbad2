//! Links in the manual lead somewhere, and each page can be found.

use std::{
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().unwrap()
}

fn pages(folder: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(root().join(folder)).unwrap().map(|entry| entry.unwrap().path());
    let pages: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|it| it == "md")).collect();
    assert!(!pages.is_empty(), "{folder} has no page");
    pages
}

/// Without blocks of code.
fn prose(page: &Path) -> String {
    fs::read_to_string(page).unwrap().split("```").step_by(2).collect()
}

/// The anchors of the headings, as GitHub makes them.
fn anchors(page: &Path) -> Vec<String> {
    let anchor = |line: &str| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    prose(page).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Whether a page exists and has the anchor. An empty anchor stands for the whole page.
fn exists(page: &Path, anchor: &str) -> bool {
    page.exists() && (anchor.is_empty() || anchors(page).iter().any(|it| it == anchor))
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut dead, mut count) = (Vec::new(), 0);
    for page in [
        ".",
        "docs",
        "docs/adr",
        "docs/applications/aws-clients",
        "docs/internals",
        "docs/reference",
        "benches",
        "jepsen",
    ]
    .into_iter()
    .flat_map(pages)
    {
        let text = prose(&page);
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !exists(&target, anchor) {
                dead.push(format!("{}: {link}", page.display()));
            }
            count += 1;
        }
    }
    assert!(count > 300 && dead.is_empty(), "of {count}: {dead:#?}");
}

#[test]
fn every_page_and_decision_is_in_its_index() {
    for folder in ["docs", "docs/adr", "docs/internals"] {
        let index = prose(&root().join(folder).join("README.md"));
        for page in pages(folder) {
            let name = page.file_name().unwrap().to_str().unwrap();
            assert!(
                name == "README.md" || index.contains(&format!("]({name})")),
                "{folder}/README.md lacks {name}"
            );
        }
    }
}

#[test]
fn every_page_that_a_released_program_names_still_exists() {
    let lines = include_str!("../../testdata/released-links.txt").lines();
    let links: Vec<_> = lines.filter(|line| !line.starts_with('#')).collect();
    assert!(!links.is_empty());
    for link in links {
        let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
        assert!(exists(&root().join(page), anchor), "{link}");
    }
}
