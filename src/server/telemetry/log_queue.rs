//! Log lines that wait for a separate thread to write them, so that a stalled reader of standard error blocks nothing else.
//!
//! `tracing-appender` limits the number of lines, but not their memory, and does not log how many it dropped.

use std::io::{self, Write};
use std::mem;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Maximum size of the waiting lines. The same amount can be in the process of being written. Further lines are dropped.
const MAX_BYTES: usize = 8 << 20;

/// The queue. One thread runs [`LogQueue::write_to`].
#[derive(Debug)]
pub(super) struct LogQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug)]
struct QueueState {
    lines: Vec<u8>,
    is_writing: bool,
    /// Dropped lines since the start.
    dropped: u64,
}

impl LogQueue {
    pub(super) const fn new() -> Self {
        Self {
            state: Mutex::new(QueueState {
                lines: Vec::new(),
                is_writing: false,
                dropped: 0,
            }),
            changed: Condvar::new(),
        }
    }

    /// Writes lines forever. Lines that cannot be written are lost.
    pub(super) fn write_to(&self, mut output: impl Write) {
        let mut reported = 0;
        loop {
            let waiting = self.next_lines();
            // Now the queue is empty, so it has room for the report.
            let dropped = self.dropped();
            if dropped > reported {
                let lines = dropped - reported;
                tracing::warn!(lines, "log lines were dropped because standard error was not read");
                reported = dropped;
            }
            let _ = output.write_all(&waiting);
        }
    }

    /// Waits until everything is written, at most for `timeout`.
    pub(super) fn flush(&self, timeout: Duration) {
        let is_busy = |state: &mut QueueState| state.is_writing || !state.lines.is_empty();
        self.changed.wait_while_for(&mut self.state.lock(), is_busy, timeout);
    }

    /// Lines dropped since the start.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    fn next_lines(&self) -> Vec<u8> {
        let mut state = self.state.lock();
        state.is_writing = false;
        self.changed.notify_all();
        self.changed.wait_while(&mut state, |state| state.lines.is_empty());
        state.is_writing = true;
        mem::take(&mut state.lines)
    }
}

/// `tracing_subscriber` writes each line as a whole.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        if state.lines.len() + line.len() <= MAX_BYTES {
            if state.lines.is_empty() {
                self.changed.notify_all();
            }
            state.lines.extend_from_slice(line);
        } else {
            state.dropped += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, pipe};
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    #[test]
    fn a_stalled_reader_costs_lines_and_blocks_nothing() {
        let queue: &'static LogQueue = Box::leak(Box::new(LogQueue::new()));
        let (reader, output) = pipe().unwrap();
        // A thread without a subscriber can switch the warning off for the other test, because `tracing` caches that per call site.
        let log = tracing_subscriber::fmt().with_writer(io::sink).finish();
        thread::spawn(move || tracing::subscriber::with_default(log, || queue.write_to(output)));
        let line = [b"x".repeat(1023), b"\n".to_vec()].concat();
        // More than the pipe, the writing thread and the queue can hold.
        let sent = 3 * MAX_BYTES / line.len();
        for _ in 0..sent {
            assert_eq!((&*queue).write(&line).unwrap(), line.len());
        }
        let dropped = usize::try_from(queue.dropped()).unwrap();
        assert!(dropped > 0);
        queue.flush(Duration::from_millis(1));

        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.by_ref().take(sent - dropped).all(|line| line.len() == 1023));
        queue.flush(Duration::MAX);
        assert!(queue.state.lock().lines.is_empty());
    }

    /// Output that stalls until the queue has dropped three lines.
    struct StalledOutput {
        queue: &'static LogQueue,
        written: mpsc::Sender<Vec<u8>>,
    }

    impl Write for StalledOutput {
        fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
            let mut queue = self.queue;
            while queue.dropped() < 3 {
                queue.write_all(&[b'x'; 1024])?;
            }
            let _ = self.written.send(lines.to_vec());
            Ok(lines.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn the_log_says_how_many_lines_were_dropped() {
        let mut queue: &'static LogQueue = Box::leak(Box::new(LogQueue::new()));
        queue.write_all(b"first").unwrap();
        let (written, received) = mpsc::channel();
        thread::spawn(move || {
            let log = tracing_subscriber::fmt().with_writer(move || queue).with_ansi(false);
            tracing::subscriber::with_default(log.finish(), || queue.write_to(StalledOutput { queue, written }));
        });
        let next = || received.recv_timeout(Duration::from_secs(20)).unwrap();
        assert_eq!(next(), b"first");
        assert_eq!(next().len(), MAX_BYTES);
        let report = String::from_utf8(next()).unwrap();
        assert!(report.contains("lines=3"), "{report}");
    }
}
