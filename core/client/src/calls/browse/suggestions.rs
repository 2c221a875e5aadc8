//! Finds the key or prefix that a misspelt name probably stands for, so that an error can ask "did you mean …?".

use cfgstore_common::closest_spelling;
use cfgstore_paths::path;

/// One search takes at most this many listings.
const MAX_LISTINGS: usize = 16;

/// A search for similar names, whose work does not grow with the store.
///
/// It reads the store only through the callback `list(prefix, limit)`. That returns the first keys and folders that
/// begin with a prefix, in order and up to a limit, or `None` after a failure. A folder ends in a slash. `list` must
/// omit what the caller may not read.
pub struct Suggestions<List> {
    list: List,
    page_size: u32,
    listings_left: usize,
}

impl<List: AsyncFnMut(&str, u32) -> Option<Vec<String>>> Suggestions<List> {
    /// Starts a search that asks for at most `page_size` names at a time.
    pub fn new(page_size: u32, list: List) -> Self {
        Suggestions {
            list,
            page_size,
            listings_left: MAX_LISTINGS,
        }
    }

    /// Returns the first key or folder that begins with `prefix`. `Some(None)` means that there is none, and `None`
    /// that the listing has failed or that the search has used up its listings.
    pub async fn first(&mut self, prefix: &str) -> Option<Option<String>> {
        Some(self.list_names(prefix, 1).await?.into_iter().next())
    }

    /// Returns whether some key is known to begin with `prefix`.
    pub async fn has_keys(&mut self, prefix: &str) -> bool {
        self.first(prefix).await.flatten().is_some()
    }

    /// Returns a key, a path into a key, or a folder that differs from `name` only in slashes, case and typos.
    /// That may be `name` itself. If it ends in a slash, a folder is preferred to a key.
    pub async fn similar(&mut self, name: &str) -> Option<String> {
        // The leading slash may be the mistake, so the name is tried as it is written, and then in the other form.
        let roots = if name.starts_with('/') {
            ["/", ""]
        } else {
            ["", "/"]
        };
        for root in roots {
            if let Some(found) = self.correct_below(root, name).await {
                return Some(found);
            }
        }
        None
    }

    /// Corrects the parts of `name` from left to right, beginning at `root`, which is a slash or nothing. For
    /// `shpo/prod/databse`, it finds the folder `shop/`, keeps `prod/`, and then finds the key `database`.
    async fn correct_below(&mut self, root: &str, name: &str) -> Option<String> {
        let mut parts = name.split('/').filter(|part| !part.is_empty());
        let last = parts.next_back()?;

        let mut parent = root.to_owned();
        for part in parts {
            if self.has_keys(&format!("{parent}{part}/")).await {
                parent += part;
            } else {
                let children = self.list_children(&parent, part).await?;
                parent += closest_spelling(part, folders(&children))?;
            }
            parent.push('/');
        }

        // The last part may be a key, a folder, or a path into a key, such as `database.host`.
        let stem = last.split('.').next().unwrap_or(last);
        let children = self.list_children(&parent, stem).await?;
        let (key, is_exact_key) = closest_key_or_path(last, &children);
        let folder = closest_spelling(last, folders(&children));

        // A folder wins if the name ends in a slash, or if it is spelt exactly like a folder and not like a key.
        let prefers_folder = name.ends_with('/') || (folder == Some(last) && !is_exact_key);
        let folder = folder.map(|folder| format!("{folder}/"));
        let corrected = if prefers_folder {
            folder.or(key)
        } else {
            key.or(folder)
        };
        Some(parent + &corrected?)
    }

    /// Returns the keys and folders in `parent`. If they exceed one page, it returns the first page, and further pages
    /// of the names that begin like `similar_to`.
    async fn list_children(&mut self, parent: &str, similar_to: &str) -> Option<Vec<String>> {
        // The listings narrow down until one fits in a page. For `database`, they ask for all names, and then for those
        // that begin with `data`, `databa` and `database`.
        let length = similar_to.chars().count();
        let mut shared_lengths = vec![0, length.div_ceil(2), length.saturating_sub(2), length];
        shared_lengths.sort_unstable();
        shared_lengths.dedup();

        let mut children = Vec::new();
        for shared in shared_lengths {
            let start = String::from_iter(parent.chars().chain(similar_to.chars().take(shared)));
            let page = self.list_names(&start, self.page_size).await?;
            children.extend(
                page.iter()
                    .filter_map(|name| name.strip_prefix(parent).map(str::to_owned)),
            );
            if page.len() < self.page_size as usize {
                break;
            }
        }
        Some(children)
    }

    /// Makes one listing, unless the search has used up its number of them. A failure ends the search.
    async fn list_names(&mut self, prefix: &str, limit: u32) -> Option<Vec<String>> {
        self.listings_left = self.listings_left.checked_sub(1)?;
        let names = (self.list)(prefix, limit).await;
        if names.is_none() {
            self.listings_left = 0;
        }
        names
    }
}

/// Corrects a name that is a key among `children`, or a path into one. Also returns whether it was correct already.
fn closest_key_or_path(name: &str, children: &[String]) -> (Option<String>, bool) {
    let keys = || {
        children
            .iter()
            .map(String::as_str)
            .filter(|child| !child.ends_with('/'))
    };

    // These are all ways to read the name as a key and a path, the longest key first. For `db.host`, they are
    // `("db.host", "")` and `("db", ".host")`.
    let mut splits = vec![(name, "")];
    for (key, _) in path::documents(name.as_bytes()) {
        splits.push(name.split_at(key.len()));
    }

    if splits.iter().any(|(key, _)| keys().any(|known| known == *key)) {
        return (Some(name.to_owned()), true);
    }
    let corrected = splits
        .iter()
        .find_map(|(key, path)| Some(format!("{}{path}", closest_spelling(key, keys())?)));
    (corrected, false)
}

/// Returns the names of the folders among `children`, without their slashes.
fn folders(children: &[String]) -> impl Iterator<Item = &str> {
    children.iter().filter_map(|child| child.strip_suffix('/'))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const PAGE_NAMES: u32 = 8;

    /// Returns the suggestion, and the number of names that were listed for it.
    async fn suggest(keys: &[String], name: &str) -> (Option<String>, usize) {
        let mut listed = 0;
        let list = async |prefix: &str, limit: u32| {
            let rests = keys.iter().filter_map(|key| key.strip_prefix(prefix));
            let names =
                rests.map(|rest| format!("{prefix}{}", rest.split_inclusive('/').next().unwrap_or("")));
            let page = Vec::from_iter(BTreeSet::from_iter(names).into_iter().take(limit as usize));
            listed += page.len();
            Some(page)
        };
        let found = Suggestions::new(PAGE_NAMES, list).similar(name).await;
        (found, listed)
    }

    #[tokio::test]
    async fn slashes_case_and_typos_are_corrected_together() {
        let keys = ["/shop/prod/database", "/shop/prod/app.ini", "/shops", "plain"].map(String::from);
        for (name, meant) in [
            ("shop/prdo//Databse/", Some("/shop/prod/database")),
            ("shop/prod/database.host", Some("/shop/prod/database.host")),
            ("/shpo/prod/databse.a.b", Some("/shop/prod/database.a.b")),
            ("/shop/prod/app.iin", Some("/shop/prod/app.ini")),
            ("shop", Some("/shop/")),
            ("/shop/prd/", Some("/shop/prod/")),
            ("/plain", Some("plain")),
            ("/shop/prod/database.host", Some("/shop/prod/database.host")),
            ("/shop/prod/mail", None),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(suggest(&keys, name).await.0.as_deref(), meant, "{name}");
        }
    }

    #[tokio::test]
    async fn a_large_or_deep_store_takes_bounded_work() {
        let mut keys = Vec::from_iter((0..2_000).map(|number| format!("/a/item{number}")));
        keys.extend(["/a/timeout".to_owned(), "/d".repeat(100)]);
        for (name, meant) in [
            ("/a/timeuot", Some("/a/timeout")),
            ("/a/item2000", None),
            (&("/d".repeat(99) + "/D"), None),
        ] {
            let (found, listed) = suggest(&keys, name).await;
            assert_eq!(found.as_deref(), meant, "{name}");
            assert!(listed <= MAX_LISTINGS * PAGE_NAMES as usize, "{listed}");
        }
    }
}
