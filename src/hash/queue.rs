//! Decides which waiting hash runs next: by its lane, within the limits of threads and memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Unknown clients get one of this many turns while known ones wait.
const TURNS: usize = 4;
/// Places of one name in the lane of unknown clients. Further hashes wait in [`Lanes::overflow`].
const PLACES_OF_NAME: usize = 2;
/// If the oldest unknown client has waited this long, the newest goes first, because it is the most likely to still wait.
const NEWEST_FIRST_AFTER: Duration = Duration::from_millis(500);
/// Background work gets a turn after this time, even while logins wait.
const BACKGROUND_TURN: Duration = Duration::from_secs(1);

/// Who waits for a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Operators, and clients that have logged in with their name before.
    Known,
    /// All other clients, with a number for their name if they have one.
    Unknown(Option<u64>),
    /// Imports and the replacement of weak hashes.
    Background,
}

pub(super) struct QueueLimits {
    pub(super) threads: usize,
    /// Further threads, only for background work.
    pub(super) spare_threads: usize,
    pub(super) memory_kib: u32,
    pub(super) waiting: usize,
}

pub(super) struct Queue {
    pub(super) limits: QueueLimits,
    lanes: Mutex<Lanes>,
}

struct Waiter {
    id: u64,
    lane: Lane,
    kib: u32,
    since: Instant,
    start: oneshot::Sender<Permit>,
}

/// The waiting hashes, oldest first, and what the running ones use.
#[derive(Default)]
struct Lanes {
    known: VecDeque<Waiter>,
    unknown: VecDeque<Waiter>,
    /// Unknown clients whose name has used up its places.
    overflow: VecDeque<Waiter>,
    background: VecDeque<Waiter>,
    running_logins: usize,
    running_background: usize,
    used_kib: u32,
    turn: usize,
    last_background_turn: Option<Instant>,
    next_id: u64,
}

/// The right to run a hash. The hashing thread holds it, because a caller that gives up does not make the thread free.
pub(super) struct Permit {
    queue: Arc<Queue>,
    lane: Lane,
    kib: u32,
}

/// A place in the queue, until it is dropped.
pub(super) struct QueuePlace<'a> {
    queue: &'a Arc<Queue>,
    id: u64,
    /// The channel is closed if the queue has no room for this hash.
    pub(super) permit: oneshot::Receiver<Permit>,
}

impl Queue {
    pub(super) fn new(limits: QueueLimits) -> Arc<Self> {
        let lanes = Mutex::default();
        Arc::new(Self { limits, lanes })
    }

    /// Adds a hash to the queue. The place has its permit already if the hash can start at once.
    pub(super) fn join(self: &Arc<Self>, lane: Lane, kib: u32) -> QueuePlace<'_> {
        let (start, permit) = oneshot::channel();
        let id = self.change(|lanes| lanes.add(lane, kib, start));
        let mut lanes = self.lanes.lock();
        if lanes.waiting() > self.limits.waiting {
            lanes.make_room(id, lane);
        }
        QueuePlace {
            queue: self,
            id,
            permit,
        }
    }

    pub(super) fn running(&self) -> usize {
        self.lanes.lock().running()
    }

    pub(super) fn waiting(&self) -> usize {
        self.lanes.lock().waiting()
    }

    pub(super) fn waiting_logins(&self) -> usize {
        self.lanes.lock().waiting_logins()
    }

    /// About how many waiting hashes would run before a new one.
    pub(super) fn ahead_of(&self, lane: Lane) -> usize {
        let lanes = self.lanes.lock();
        let known = lanes.known.len();
        let unknown = lanes.unknown.len();
        match lane {
            Lane::Known => known + unknown.min(known / (TURNS - 1)),
            Lane::Unknown(_) if lanes.is_backed_up() => known.min(TURNS - 1),
            Lane::Unknown(_) => unknown + known.min((unknown + 1) * (TURNS - 1)),
            Lane::Background => lanes.waiting(),
        }
    }

    /// Makes a change, and starts the hashes that can run after it.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Lanes) -> T) -> T {
        let mut lanes = self.lanes.lock();
        let result = change(&mut lanes);
        let started: Vec<_> = std::iter::from_fn(|| lanes.start_next(&self.limits)).collect();
        // A permit that is not received takes the lock when it is dropped.
        drop(lanes);
        for Waiter { lane, kib, start, .. } in started {
            let queue = Arc::clone(self);
            let _ = start.send(Permit { queue, lane, kib });
        }
        result
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.queue.change(|lanes| {
            *lanes.running_in(self.lane) -= 1;
            lanes.used_kib -= self.kib;
        });
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.queue.change(|lanes| lanes.remove(self.id));
    }
}

impl Lanes {
    const fn running(&self) -> usize {
        self.running_logins + self.running_background
    }

    fn running_in(&mut self, lane: Lane) -> &mut usize {
        match lane {
            Lane::Background => &mut self.running_background,
            Lane::Known | Lane::Unknown(_) => &mut self.running_logins,
        }
    }

    fn waiting_logins(&self) -> usize {
        self.known.len() + self.unknown.len() + self.overflow.len()
    }

    fn waiting(&self) -> usize {
        self.waiting_logins() + self.background.len()
    }

    fn is_backed_up(&self) -> bool {
        let oldest = self.unknown.front();
        oldest.is_some_and(|oldest| oldest.since.elapsed() >= NEWEST_FIRST_AFTER)
    }

    fn add(&mut self, lane: Lane, kib: u32, start: oneshot::Sender<Permit>) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        let places = || self.unknown.iter().filter(|other| other.lane == lane).count();
        let line = match lane {
            Lane::Known => &mut self.known,
            Lane::Unknown(Some(_)) if places() >= PLACES_OF_NAME => &mut self.overflow,
            Lane::Unknown(_) => &mut self.unknown,
            Lane::Background => &mut self.background,
        };
        let since = Instant::now();
        line.push_back(Waiter {
            id,
            lane,
            kib,
            since,
            start,
        });
        id
    }

    fn remove(&mut self, id: u64) -> Option<Waiter> {
        if let Some(removed) = take_waiter(&mut self.unknown, id) {
            self.promote_from_overflow(removed.lane);
            return Some(removed);
        }
        take_waiter(&mut self.known, id)
            .or_else(|| take_waiter(&mut self.overflow, id))
            .or_else(|| take_waiter(&mut self.background, id))
    }

    /// Gives the free place of a name to the next hash of that name.
    fn promote_from_overflow(&mut self, lane: Lane) {
        let same_name = self.overflow.iter().position(|other| other.lane == lane);
        if let Some(next) = same_name.and_then(|index| self.overflow.remove(index)) {
            // The waiter keeps its age, so that a name cannot stay the newest.
            let index = self.unknown.partition_point(|other| other.id < next.id);
            self.unknown.insert(index, next);
        }
    }

    /// Removes the hash that matters least, which can be the new one.
    fn make_room(&mut self, new: u64, lane: Lane) {
        let outranks_oldest_unknown = match lane {
            Lane::Known => true,
            Lane::Unknown(_) => self.is_backed_up(),
            Lane::Background => false,
        };
        let dropped = if let Some(newest) = self.overflow.back() {
            newest.id
        } else if outranks_oldest_unknown && let Some(oldest) = self.unknown.front() {
            oldest.id
        } else {
            new
        };
        self.remove(dropped);
    }

    /// Takes the next hash out of the queue, if it can run now.
    fn start_next(&mut self, limits: &QueueLimits) -> Option<Waiter> {
        if self.running() >= limits.threads + limits.spare_threads {
            return None;
        }
        let has_login_thread = self.running_logins < limits.threads;
        let mut next = match self.next_in_background(limits) {
            Some(waiter) => waiter,
            None if has_login_thread => self.next_login()?,
            None => return None,
        };
        if next.kib > limits.memory_kib - self.used_kib {
            if !has_login_thread {
                return None;
            }
            // Smaller hashes wait too, or a large one might never run. A hash that needs no memory may pass.
            let mut logins = self.known.iter().chain(&self.unknown);
            next = logins.find(|other| other.kib == 0)?;
        }

        let next = self.remove(next.id)?;
        match next.lane {
            Lane::Background => self.last_background_turn = Some(Instant::now()),
            Lane::Known | Lane::Unknown(_) => self.turn = (self.turn + 1) % TURNS,
        }
        *self.running_in(next.lane) += 1;
        self.used_kib += next.kib;
        Some(next)
    }

    fn next_login(&self) -> Option<&Waiter> {
        let unknown = if self.is_backed_up() {
            self.unknown.back()
        } else {
            self.unknown.front()
        };
        if self.turn == TURNS - 1 {
            unknown.or(self.known.front())
        } else {
            self.known.front().or(unknown)
        }
    }

    fn next_in_background(&self, limits: &QueueLimits) -> Option<&Waiter> {
        let next = self.background.front()?;
        let is_idle = self.waiting_logins() == 0 && (self.running_logins == 0 || self.running() < limits.threads);
        let since = self
            .last_background_turn
            .map_or(next.since, |turn| turn.max(next.since));
        (is_idle || since.elapsed() >= BACKGROUND_TURN).then_some(next)
    }
}

fn take_waiter(line: &mut VecDeque<Waiter>, id: u64) -> Option<Waiter> {
    let index = line.iter().position(|waiter| waiter.id == id)?;
    line.remove(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(spare_threads: usize, waiting: usize) -> Arc<Queue> {
        Queue::new(QueueLimits {
            threads: 1,
            spare_threads,
            memory_kib: 1024,
            waiting,
        })
    }

    fn run(queue: &Arc<Queue>, lane: Lane) -> Permit {
        queue.join(lane, 0).permit.try_recv().unwrap()
    }

    /// Ends one hash after another, and returns the labels in the order in which they start.
    fn order(mut running: Permit, places: &mut [(char, QueuePlace<'_>)]) -> String {
        let mut labels = String::new();
        loop {
            drop(running);
            let started = places
                .iter_mut()
                .find_map(|(label, place)| Some((*label, place.permit.try_recv().ok()?)));
            let Some((label, permit)) = started else { return labels };
            labels.push(label);
            running = permit;
        }
    }

    /// Capital letters are known clients, digits are unknown clients with one name, and `_` is background work.
    fn join<'a>(queue: &'a Arc<Queue>, labels: &str) -> Vec<(char, QueuePlace<'a>)> {
        let lane = |label: char| match label {
            '_' => Lane::Background,
            'A'..='Z' => Lane::Known,
            '0'..='9' => Lane::Unknown(Some(0)),
            _ => Lane::Unknown(Some(label.into())),
        };
        labels
            .chars()
            .map(|label| (label, queue.join(lane(label), 0)))
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn known_clients_get_three_of_four_turns_and_background_work_the_rest() {
        let queue = queue(0, 99);
        let running = run(&queue, Lane::Known);
        assert_eq!(order(running, &mut join(&queue, "_abcdABCDEFG")), "ABaCDEbFGcd_");
    }

    #[tokio::test(start_paused = true)]
    async fn the_newest_unknown_client_goes_first_once_the_oldest_has_waited() {
        let queue = queue(0, 99);
        let running = run(&queue, Lane::Known);
        let mut places = join(&queue, "ab");
        assert_eq!(queue.ahead_of(Lane::Unknown(None)), 2);
        tokio::time::advance(NEWEST_FIRST_AFTER).await;
        assert_eq!(queue.ahead_of(Lane::Unknown(None)), 0);
        places.extend(join(&queue, "cd"));
        assert_eq!(order(running, &mut places), "dcba");
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_has_two_places_and_its_other_hashes_are_dropped_first() {
        let queue = queue(0, 5);
        let running = run(&queue, Lane::Known);
        let mut places = join(&queue, "12345");
        assert_eq!(queue.ahead_of(Lane::Unknown(None)), 2);
        places.extend(join(&queue, "ab"));
        assert_eq!(order(running, &mut places), "123ab");
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_drops_an_unknown_client_for_a_known_one() {
        let queue = queue(0, 2);
        let running = run(&queue, Lane::Known);
        assert_eq!(order(running, &mut join(&queue, "abcA")), "Ab");
    }

    #[tokio::test(start_paused = true)]
    async fn background_work_gets_one_turn_a_second_while_logins_wait() {
        let queue = queue(0, 99);
        let running = run(&queue, Lane::Known);
        let mut places = join(&queue, "__ABC");
        tokio::time::advance(BACKGROUND_TURN).await;
        assert_eq!(order(running, &mut places), "_ABC_");
    }

    #[tokio::test(start_paused = true)]
    async fn only_background_work_uses_the_spare_thread_and_only_without_logins() {
        let queue = queue(1, 99);
        let first = run(&queue, Lane::Background);
        let second = run(&queue, Lane::Background);
        let mut places = join(&queue, "_AB");
        drop(first);
        let login = places[1].1.permit.try_recv().unwrap();
        drop(second);
        assert_eq!((queue.running(), queue.waiting()), (1, 2));
        assert_eq!(order(login, &mut places), "B_");
    }
}
