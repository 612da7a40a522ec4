//! The audit files. Each line is an event as JSON, with the MAC of the line before and its own MAC. All functions block.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::{fs, io};

use aws_lc_rs::hmac;
use portcullis_model::auth::{BoundedTable, ClusterKey};

use super::{AuditEvent, AuditFilter, millis};

const MAX_FILES: usize = 8;
/// A search ends after this many events in a row that are too old. Fewer can come from a clock that was behind for a while.
const OLD_EVENTS_IN_A_ROW: usize = 10_000;
const FILE_BYTES: u64 = if cfg!(test) { 4096 } else { 32 << 20 };
/// A search reads this much of a file at a time.
const CHUNK_BYTES: u64 = FILE_BYTES / 512;
/// The result of a search must fit a message between nodes.
const MAX_RESULT_BYTES: usize = 2 << 20;
const MAX_PROBLEMS: usize = 20;
const MAC_BYTES: usize = 16;
/// These texts stand before the two MACs at the end of a line.
const PREVIOUS: &str = ",\"previous\":\"";
const MAC: &str = "\",\"mac\":\"";
/// The line of a change of a user has about this size.
const USUAL_LINE_BYTES: usize = 768;

/// The event in a line of the files.
pub fn parse_event(line: &str) -> Option<AuditEvent> {
    let (fields, _macs) = line.rsplit_once(PREVIOUS)?;
    serde_json::from_str(&[fields, "}"].concat()).ok()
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
        let (_, previous) = signed.rsplit_once(PREVIOUS)?;
        Some(Self {
            event: parse_event(line)?,
            previous,
            signed,
            mac,
        })
    }
}

/// The key of the MACs. Preparing it costs two blocks of SHA-256, so all lines of a write or a verification share it.
struct MacKey(hmac::Key);

fn full_file_bytes() -> u64 {
    BoundedTable::AuditBytes.limit(FILE_BYTES as usize) as u64
}

impl MacKey {
    fn new(key: &ClusterKey) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key.expose()))
    }

    fn mac(&self, signed: &str) -> String {
        let tag = hmac::sign(&self.0, signed.as_bytes());
        let (mac, _) = tag.as_ref().split_at(MAC_BYTES);
        hex::encode(mac)
    }
}

/// Identifies a line, and through its MAC all lines before it. The default stands before the first line.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Checkpoint {
    sequence: u64,
    mac: String,
}

impl Checkpoint {
    fn of(line: &AuditLine<'_>) -> Self {
        Self {
            sequence: line.event.sequence,
            mac: line.mac.to_owned(),
        }
    }

    /// Reads a text of [`AuditFiles::head`]. Returns `None` if it is from another node.
    fn parse(head: &str, node: u64) -> Option<Self> {
        let (sequence, mac) = head.strip_prefix(&format!("{node}:"))?.split_once(':')?;
        Some(Self {
            sequence: sequence.parse().ok()?,
            mac: mac.to_owned(),
        })
    }
}

/// The line behind the one that a verification is reading.
struct LaterLine {
    sequence: u64,
    previous_mac: String,
}

#[derive(Clone)]
pub(super) struct AuditFiles {
    folder: PathBuf,
    node: u64,
    /// The last line; `None` until the files were read.
    last: Option<Checkpoint>,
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
            Some(Checkpoint { sequence, mac }) if *sequence > 0 => format!("{}:{sequence}:{mac}", self.node),
            _ => String::new(),
        }
    }

    /// Lists the files, the oldest first.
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
            // The first line of a chunk can begin in the chunk before it.
            let mut cut_line = Vec::new();
            while start > 0 {
                let mut chunk = vec![0; usize::try_from(start.min(CHUNK_BYTES)).unwrap_or(1)];
                start -= chunk.len() as u64;
                file.read_exact_at(&mut chunk, start)?;
                chunk.append(&mut cut_line);
                let mut lines = chunk.split_inclusive(|byte| *byte == b'\n');
                if start > 0 {
                    cut_line = lines.next().unwrap_or_default().to_vec();
                }
                for line in lines.rev().filter_map(|line| line.strip_suffix(b"\n")) {
                    if !visit(&String::from_utf8_lossy(line)) {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Finds the last event, and removes half a line that a crash has left.
    fn recover(&self) -> io::Result<Checkpoint> {
        if let Some(path) = self.paths()?.last() {
            let end = fs::read(path)?
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1);
            File::options().write(true).open(path)?.set_len(end as u64)?;
        }
        let mut last = None;
        self.read_backwards(|line| {
            last = AuditLine::parse(line).map(|line| Checkpoint::of(&line));
            last.is_none()
        })?;
        Ok(last.unwrap_or_default())
    }

    /// Numbers the events and writes all of them durably, or none. Returns their lines.
    pub(super) fn append(&mut self, key: &ClusterKey, events: &mut [AuditEvent]) -> io::Result<String> {
        let last = match self.last.take() {
            Some(last) => last,
            None => self.recover()?,
        };
        let mut sequence = last.sequence;
        let mut previous = last.mac.clone();
        self.last = Some(last);

        let mut lines = String::new();
        if events.is_empty() {
            return Ok(lines);
        }
        let mut file = self.newest_file(sequence.saturating_add(1))?;
        let key = MacKey::new(key);
        lines.reserve(events.len() * USUAL_LINE_BYTES);
        for event in events {
            sequence = sequence.saturating_add(1);
            event.node = self.node;
            event.sequence = sequence;
            let mut signed = serde_json::to_string(event)?;
            // The MACs go before the closing brace.
            signed.pop();
            signed.extend([PREVIOUS, &previous]);
            previous = key.mac(&signed);
            lines.extend([&signed, MAC, &previous, "\"}\n"]);
        }

        let length = file.metadata()?.len();
        if let Err(error) = file.write_all(lines.as_bytes()).and_then(|()| file.sync_data()) {
            file.set_len(length)?;
            return Err(error);
        }
        self.last = Some(Checkpoint {
            sequence,
            mac: previous,
        });
        Ok(lines)
    }

    /// Starts a new file if the last one is full, and deletes the oldest.
    fn newest_file(&self, sequence: u64) -> io::Result<File> {
        let paths = self.paths()?;
        if let Some(path) = paths.last()
            && fs::metadata(path)?.len() < full_file_bytes()
        {
            return File::options().append(true).open(path);
        }
        for old in paths.iter().rev().skip(MAX_FILES - 1) {
            BoundedTable::AuditBytes.note_full();
            fs::remove_file(old)?;
        }
        let file = File::options()
            .append(true)
            .create(true)
            .open(self.folder.join(format!("{sequence:012}.jsonl")))?;
        File::open(&self.folder)?.sync_all()?;
        Ok(file)
    }

    /// The newest matching lines, or the oldest ones behind `after`. Also returns the `after` of the next search.
    pub(super) fn search(&self, filter: &AuditFilter, after: Option<u64>) -> io::Result<(Vec<String>, u64)> {
        let mut end = self.last.as_ref().map_or(0, |last| last.sequence);
        let mut found = VecDeque::new();
        let mut bytes = 0;
        let mut old_events = 0;
        self.read_backwards(|line| {
            let Some(event) = parse_event(line).filter(|event| event.sequence <= end) else {
                return true;
            };
            let was_seen = after.is_some_and(|after| event.sequence <= after);
            let is_too_old = filter.since.is_some_and(|since| event.at() < millis(since));
            old_events = if is_too_old { old_events + 1 } else { 0 };
            if was_seen || old_events == OLD_EVENTS_IN_A_ROW {
                return false;
            }
            if filter.matches(&event) {
                bytes += line.len();
                found.push_back((event.sequence, line.to_owned()));
            }
            if after.is_none() {
                return found.len() < filter.max_events() && bytes < MAX_RESULT_BYTES;
            }
            // A watch must miss no event, so it leaves the newest ones to its next search.
            while bytes > MAX_RESULT_BYTES
                && let Some((sequence, line)) = found.pop_front()
            {
                end = sequence - 1;
                bytes -= line.len();
            }
            true
        })?;
        Ok((found.into_iter().map(|(_, line)| line).collect(), end))
    }

    /// Returns the number of events and the problems. `checkpoints` are earlier values of [`Self::head`], of any node.
    pub(super) fn verify(&self, key: &ClusterKey, checkpoints: &[String]) -> io::Result<(u64, Vec<String>)> {
        let head = self.head();
        let heads = checkpoints.iter().chain([&head]);
        let mut expected: BTreeSet<_> = heads.filter_map(|head| Checkpoint::parse(head, self.node)).collect();

        let key = MacKey::new(key);
        let mut lines = 0;
        let mut events = 0;
        let mut bytes = 0;
        let mut problems = Vec::new();
        let mut later_line: Option<LaterLine> = None;
        self.read_backwards(|text| {
            lines += 1;
            let Some(line) = AuditLine::parse(text) else {
                problems.push(format!("line {lines} from the end is not an event"));
                return problems.len() < MAX_PROBLEMS;
            };
            let sequence = line.event.sequence;
            events += 1;
            bytes += text.len() as u64 + 1;
            if key.mac(line.signed) != line.mac || line.event.node != self.node {
                problems.push(format!("event {sequence} was edited"));
            } else if let Some(later) = &later_line
                && later.previous_mac != line.mac
            {
                let next = later.sequence;
                problems.push(format!("events are missing or reordered between {sequence} and {next}"));
            }
            expected.remove(&Checkpoint::of(&line));
            later_line = Some(LaterLine {
                sequence,
                previous_mac: line.previous.to_owned(),
            });
            problems.len() < MAX_PROBLEMS
        })?;

        let first = later_line.map_or(1, |line| line.sequence);
        let may_have_rotated = bytes >= full_file_bytes() * (MAX_FILES as u64 - 1);
        if first > 1 && !may_have_rotated {
            problems.push(format!("the events before {first} are missing"));
        }
        for Checkpoint { sequence, .. } in expected {
            if sequence >= first {
                problems.push(format!("event {sequence} is missing or was replaced"));
            }
        }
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
    fn each_damaged_line_is_reported_with_its_own_number() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = AuditFiles::new(folder.path().into(), 1);
        append(&mut files, 2);
        let path = &files.paths().unwrap()[0];
        let events = fs::read_to_string(path).unwrap();
        fs::write(path, format!("x\n{events}y\nz\n")).unwrap();
        let expected = [1, 2, 5].map(|line| format!("line {line} from the end is not an event"));
        assert_eq!(files.verify(&KEY, &[]).unwrap(), (2, expected.to_vec()));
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
                .newest_file(files.last.as_ref().unwrap().sequence + 1)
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
