//! The audit files. Each line is an event as JSON, with the MAC of the line before and its own MAC. All functions block.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::{fs, io};

use portcullis_model::auth::ClusterKey;

use super::{AuditEvent, AuditFilter};

const MAX_FILES: usize = 8;
const FILE_BYTES: u64 = if cfg!(test) { 4096 } else { 32 << 20 };
/// Read at a time.
const CHUNK_BYTES: u64 = FILE_BYTES / 512;
/// The result of a search must fit a message between nodes.
const MAX_RESULT_BYTES: usize = 2 << 20;
const MAX_PROBLEMS: usize = 20;
const PREVIOUS: &str = ",\"previous\":\"";
const MAC: &str = "\",\"mac\":\"";

/// The event in a line of the files.
pub fn parse_event(line: &str) -> Option<AuditEvent> {
    serde_json::from_str(&[line.rsplit_once(PREVIOUS)?.0, "}"].concat()).ok()
}

struct AuditLine<'a> {
    event: AuditEvent,
    /// The text that the MAC covers.
    signed: &'a str,
    previous: &'a str,
    mac: &'a str,
}

impl<'a> AuditLine<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (signed, mac) = line.strip_suffix("\"}")?.rsplit_once(MAC)?;
        Some(Self {
            event: parse_event(line)?,
            previous: signed.rsplit_once(PREVIOUS)?.1,
            signed,
            mac,
        })
    }
}

fn mac(key: &ClusterKey, signed: &str) -> String {
    hex::encode(key.derive(signed.as_bytes()).expose().split_at(16).0)
}

#[derive(Clone)]
pub(super) struct AuditFiles {
    folder: PathBuf,
    node: u64,
    /// Sequence number and MAC of the last line; `None` until the files were read.
    last: Option<(u64, String)>,
}

impl AuditFiles {
    pub(super) const fn new(folder: PathBuf, node: u64) -> Self {
        Self {
            folder,
            node,
            last: None,
        }
    }

    /// Identifies all lines so far. Empty if there are none.
    pub(super) fn head(&self) -> String {
        match &self.last {
            Some((sequence @ 1.., mac)) => format!("{}:{sequence}:{mac}", self.node),
            _ => String::new(),
        }
    }

    /// Oldest first.
    fn paths(&self) -> io::Result<Vec<PathBuf>> {
        fs::create_dir_all(&self.folder)?;
        let mut paths = fs::read_dir(&self.folder)?
            .map(|file| Ok(file?.path()))
            .collect::<io::Result<Vec<_>>>()?;
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "jsonl"));
        paths.sort();
        Ok(paths)
    }

    /// Visits the complete lines, newest first, while `visit` returns true.
    fn read_backwards(&self, mut visit: impl FnMut(&str) -> bool) -> io::Result<()> {
        for path in self.paths()?.iter().rev() {
            let file = File::open(path)?;
            let mut start = file.metadata()?.len();
            let mut rest = Vec::new();
            while start > 0 {
                let mut chunk = vec![0; usize::try_from(start.min(CHUNK_BYTES)).unwrap_or(1)];
                start -= chunk.len() as u64;
                file.read_exact_at(&mut chunk, start)?;
                chunk.append(&mut rest);
                let mut lines = chunk.split_inclusive(|byte| *byte == b'\n');
                if start > 0 {
                    rest = lines.next().unwrap_or_default().to_vec();
                }
                if !lines
                    .rev()
                    .filter_map(|line| line.strip_suffix(b"\n"))
                    .all(|line| visit(&String::from_utf8_lossy(line)))
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Finds the last event, and removes half a line that a crash has left.
    fn recover(&self) -> io::Result<(u64, String)> {
        if let Some(path) = self.paths()?.last() {
            let end = fs::read(path)?
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1);
            File::options().write(true).open(path)?.set_len(end as u64)?;
        }
        let mut last = None;
        self.read_backwards(|line| {
            last = AuditLine::parse(line).map(|line| (line.event.sequence, line.mac.to_owned()));
            last.is_none()
        })?;
        Ok(last.unwrap_or_default())
    }

    /// Numbers the events and writes all of them durably, or none. Returns their lines.
    pub(super) fn append(&mut self, key: &ClusterKey, events: &mut [AuditEvent]) -> io::Result<String> {
        let last = self.last.take().map_or_else(|| self.recover(), Ok)?;
        let (mut sequence, mut previous) = self.last.insert(last).clone();
        let mut lines = String::new();
        if events.is_empty() {
            return Ok(lines);
        }
        let mut file = self.newest_file(sequence.saturating_add(1))?;
        for event in events {
            sequence = sequence.saturating_add(1);
            (event.node, event.sequence) = (self.node, sequence);
            let mut signed = serde_json::to_string(event)?;
            signed.pop();
            signed.extend([PREVIOUS, &previous]);
            previous = mac(key, &signed);
            lines.extend([&signed, MAC, &previous, "\"}\n"]);
        }
        let length = file.metadata()?.len();
        if let Err(error) = file.write_all(lines.as_bytes()).and_then(|()| file.sync_data()) {
            return file.set_len(length).and(Err(error));
        }
        self.last = Some((sequence, previous));
        Ok(lines)
    }

    /// Starts a new file if the last one is full, and deletes the oldest.
    fn newest_file(&self, sequence: u64) -> io::Result<File> {
        let paths = self.paths()?;
        if let Some(path) = paths.last()
            && fs::metadata(path)?.len() < FILE_BYTES
        {
            return File::options().append(true).open(path);
        }
        paths.iter().rev().skip(MAX_FILES - 1).try_for_each(fs::remove_file)?;
        let file = File::options()
            .append(true)
            .create(true)
            .open(self.folder.join(format!("{sequence:012}.jsonl")))?;
        File::open(&self.folder)?.sync_all().map(|()| file)
    }

    /// The newest matching lines, or the oldest ones behind `after`. Also returns the `after` of the next search.
    pub(super) fn search(&self, filter: &AuditFilter, after: Option<u64>) -> io::Result<(Vec<String>, u64)> {
        let mut end = self.last.as_ref().map_or(0, |(sequence, _)| *sequence);
        let mut found = VecDeque::new();
        let mut bytes = 0;
        self.read_backwards(|line| {
            let Some(event) = parse_event(line).filter(|event| event.sequence <= end) else {
                return true;
            };
            if Some(event.sequence) <= after || Some(event.at()) < filter.since.map(portcullis_client::pb::millis) {
                return false;
            }
            if filter.matches(&event) {
                bytes += line.len();
                found.push_back((event.sequence, line.to_owned()));
            }
            if after.is_none() {
                return found.len() < filter.max_events() && bytes < MAX_RESULT_BYTES;
            }
            while bytes > MAX_RESULT_BYTES
                && let Some((sequence, line)) = found.pop_front()
            {
                (end, bytes) = (sequence - 1, bytes - line.len());
            }
            true
        })?;
        Ok((found.into_iter().map(|(_, line)| line).collect(), end))
    }

    /// Returns the number of events and the problems. `checkpoints` are earlier values of [`Self::head`], of any node.
    pub(super) fn verify(&self, key: &ClusterKey, checkpoints: &[String]) -> io::Result<(u64, Vec<String>)> {
        let own = format!("{}:", self.node);
        let head = self.head();
        let checkpoints = checkpoints
            .iter()
            .chain([&head])
            .filter_map(|head| head.strip_prefix(&own)?.split_once(':'));
        let mut expected: BTreeSet<(u64, String)> = checkpoints
            .filter_map(|(sequence, mac)| Some((sequence.parse().ok()?, mac.to_owned())))
            .collect();
        let mut events = 0;
        let mut bytes = 0;
        let mut problems = Vec::new();
        // The sequence number of the line behind this one, and the MAC that it expects.
        let mut next: Option<(u64, String)> = None;
        self.read_backwards(|text| {
            let Some(line) = AuditLine::parse(text) else {
                problems.push(format!("line {} from the end is not an event", events + 1));
                return problems.len() < MAX_PROBLEMS;
            };
            let sequence = line.event.sequence;
            (events, bytes) = (events + 1, bytes + text.len() as u64 + 1);
            if mac(key, line.signed) != line.mac || line.event.node != self.node {
                problems.push(format!("event {sequence} was edited"));
            } else if let Some((next, _)) = next.as_ref().filter(|(_, previous)| previous != line.mac) {
                problems.push(format!("events are missing or reordered between {sequence} and {next}"));
            }
            expected.remove(&(sequence, line.mac.to_owned()));
            next = Some((sequence, line.previous.to_owned()));
            problems.len() < MAX_PROBLEMS
        })?;
        let first = next.map_or(1, |(sequence, _)| sequence);
        if first > 1 && bytes < FILE_BYTES * (MAX_FILES as u64 - 1) {
            problems.push(format!("the events before {first} are missing"));
        }
        let missing = expected.iter().filter(|(sequence, _)| *sequence >= first);
        problems.extend(missing.map(|(sequence, _)| format!("event {sequence} is missing or was replaced")));
        problems.truncate(MAX_PROBLEMS);
        Ok((events, problems))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: ClusterKey = ClusterKey::new([1; 32]);

    fn append(files: &mut AuditFiles, count: usize) {
        let event = AuditEvent {
            name: format!("ann\n\u{1b}[0m{PREVIOUS}{MAC}"),
            ..AuditEvent::default()
        };
        files.append(&KEY, &mut vec![event; count]).unwrap();
    }

    #[test]
    fn edited_deleted_reordered_and_cut_lines_are_found() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = AuditFiles::new(folder.path().into(), 1);
        append(&mut files, 4);
        assert_eq!(files.verify(&KEY, &[]).unwrap(), (4, vec![]));
        let path = &files.paths().unwrap()[0];
        let text = fs::read_to_string(path).unwrap();
        let pick = |numbers: &[usize]| {
            numbers
                .iter()
                .map(|at| text.split_inclusive('\n').nth(at - 1).unwrap())
                .collect()
        };
        for (changed, expected) in [
            (text.replacen("ann", "bob", 1), "event 1 was edited"),
            (pick(&[1, 3, 4]), "between 1 and 3"),
            (pick(&[1, 3, 2, 4]), "between 2 and 4"),
            (pick(&[1, 2, 2, 3, 4]), "between 2 and 2"),
            (pick(&[2, 3, 4]), "before 2 are missing"),
            (pick(&[1, 2, 3]), "event 4 is missing"),
            (pick(&[]), "event 4 is missing"),
            (format!("{text}x\n"), "not an event"),
        ] {
            fs::write(path, changed).unwrap();
            let (_, problems) = files.verify(&KEY, &[]).unwrap();
            assert!(problems[0].contains(expected), "{problems:?}");
        }
    }

    #[test]
    fn the_chain_continues_over_rotations_and_crashes() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = AuditFiles::new(folder.path().into(), 1);
        let mut heads = Vec::new();
        for _ in 0..20 {
            append(&mut files, 30);
            heads.push(files.head());
            files
                .newest_file(files.last.as_ref().unwrap().0 + 1)
                .unwrap()
                .write_all(b"{\"ha")
                .unwrap();
            files.last = None;
        }
        append(&mut files, 1);
        assert_eq!(files.paths().unwrap().len(), MAX_FILES);
        assert_eq!(files.verify(&KEY, &heads).unwrap().1, [""; 0]);
        let (lines, end) = files.search(&AuditFilter::default(), Some(450)).unwrap();
        assert_eq!((lines.len(), end), (151, 601));
        fs::remove_file(&files.paths().unwrap()[0]).unwrap();
        fs::remove_file(&files.paths().unwrap()[0]).unwrap();
        assert!(files.verify(&KEY, &heads).unwrap().1[0].contains("are missing"));
    }
}
