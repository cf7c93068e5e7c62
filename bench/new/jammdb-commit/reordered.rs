//! jammdb writes a commit's pages and then its meta page, and syncs once. This builds the file that a power cut before that sync can leave.
//!
//! cargo run                only the meta page has reached the disk: earlier commits are lost, or the database cannot be read
//! cargo run -- control     only the other pages have: the earlier commits are there

use jammdb::DB;
use std::{env, fs, path::Path};

const META_BYTES: usize = 2 * 4096; // the two meta pages

fn commit(path: &Path, number: u8) {
    let database = DB::open(path).unwrap();
    let transaction = database.tx(true).unwrap();
    transaction.get_or_create_bucket("table").unwrap().put([number], "committed").unwrap();
    transaction.commit().unwrap();
}

fn main() {
    let path = env::temp_dir().join(format!("jammdb-{}", std::process::id()));
    (0..10).for_each(|number| commit(&path, number));
    let synced = fs::read(&path).unwrap();
    commit(&path, 10);
    let written = fs::read(&path).unwrap();
    let (meta, pages) = if env::args().any(|each| each == "control") { (&synced, &written) } else { (&written, &synced) };
    fs::write(&path, [&meta[..META_BYTES], &pages[META_BYTES..]].concat()).unwrap();

    let database = DB::open(&path);
    fs::remove_file(&path).unwrap();
    let count = database.unwrap().tx(false).unwrap().get_bucket("table").unwrap().kv_pairs().count();
    println!("{count} of 10 commits are there");
}
