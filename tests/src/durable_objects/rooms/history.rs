//! Checks what the sockets of a room have sent and received against what the room has stored.

use std::ops::RangeInclusive;
use std::time::Instant;

use super::{Broadcast, RESTART};

/// How a socket has ended.
#[derive(Debug, Clone, Copy)]
pub(super) enum End {
    Closed(Option<u16>),
    /// The connection was lost at this time, without a Close.
    Broken(Instant),
}

/// The life of one socket.
#[derive(Debug, Clone)]
pub(super) struct Session {
    pub(super) id: usize,
    pub(super) node: usize,
    /// The time before its handshake.
    pub(super) began: Instant,
    /// The number in its welcome, once that has arrived.
    pub(super) joined_after: Option<u64>,
    pub(super) received: Vec<Broadcast>,
    /// The number of its own messages that it has sent, and that it has received again.
    pub(super) sent: u64,
    pub(super) confirmed: u64,
    pub(super) end: Option<End>,
}

/// The death of a node, which excuses its broken connections.
#[derive(Debug, Clone)]
pub(super) struct Kill {
    pub(super) node: usize,
    pub(super) during: RangeInclusive<Instant>,
}

impl Session {
    pub(super) fn new(id: usize, node: usize, began: Instant) -> Self {
        Self {
            id,
            node,
            began,
            joined_after: None,
            received: Vec::new(),
            sent: 0,
            confirmed: 0,
            end: None,
        }
    }

    /// The text of its message with this position, from 1.
    pub(super) fn text(&self, position: u64) -> String {
        format!("{}:{position}", self.id)
    }

    fn has_sent(&self, broadcast: &Broadcast) -> bool {
        broadcast.text.starts_with(&format!("{}:", self.id))
    }

    pub(super) fn receive(&mut self, broadcast: Broadcast) {
        self.confirmed += u64::from(self.has_sent(&broadcast));
        self.received.push(broadcast);
    }

    /// Whether it has received all its own messages, and the room's last one.
    pub(super) fn has_reached(&self, last: u64) -> bool {
        let newest = self.received.last().map(|broadcast| broadcast.number);
        newest.or(self.joined_after) == Some(last) && self.confirmed >= self.sent
    }

    fn check_received(&self, stored: &[Broadcast]) -> Result<(), String> {
        let start = self.joined_after.unwrap_or(0);
        let Some(later) = stored.get(start as usize..) else {
            return Err(format!("it joined after number {start}, which is lost"));
        };
        for (index, broadcast) in self.received.iter().enumerate() {
            let expected = later.get(index);
            if expected != Some(broadcast) {
                return Err(format!("it got {broadcast:?} instead of {expected:?}"));
            }
        }
        Ok(())
    }

    /// Only the last messages of a socket may be lost.
    fn check_sent(&self, stored: &[Broadcast]) -> Result<(), String> {
        let own = stored.iter().filter(|broadcast| self.has_sent(broadcast));
        for (position, broadcast) in (1..).zip(own) {
            if position > self.sent || broadcast.text != self.text(position) {
                return Err(format!("{broadcast:?} is stored as its message {position}"));
            }
        }
        Ok(())
    }

    fn check_end(&self, last: u64, kills: &[Kill]) -> Result<(), String> {
        match self.end {
            None if self.has_reached(last) => Ok(()),
            None => Err("it is open, but has missed messages".to_owned()),
            Some(End::Closed(Some(RESTART))) => Ok(()),
            Some(End::Closed(code)) => Err(format!("it was closed with {code:?}")),
            Some(End::Broken(at)) => {
                let mut kills = kills.iter().filter(|kill| kill.node == self.node);
                let is_excused = kills
                    .any(|kill| self.began <= *kill.during.end() && at >= *kill.during.start());
                let complaint = "it broke while its node ran".to_owned();
                is_excused.then_some(()).ok_or(complaint)
            }
        }
    }
}

/// Describes each violation. `stored` is what the room has after the sessions.
pub(super) fn check(sessions: &[Session], kills: &[Kill], stored: &[Broadcast]) -> Vec<String> {
    let mut violations = Vec::new();
    if let Some((number, found)) = (1..).zip(stored).find(|(number, it)| it.number != *number) {
        violations.push(format!("{found:?} is stored in place of number {number}"));
    }
    for session in sessions {
        let results = [
            session.check_received(stored),
            session.check_sent(stored),
            session.check_end(stored.len() as u64, kills),
        ];
        for problem in results.into_iter().filter_map(Result::err) {
            let node = session.node + 1;
            violations.push(format!("socket {} at n{node}: {problem}", session.id));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn numbered(texts: &[&str]) -> Vec<Broadcast> {
        let broadcast = |(number, text): (u64, &&str)| Broadcast {
            number,
            text: (*text).to_owned(),
        };
        (1..).zip(texts).map(broadcast).collect()
    }

    /// Socket 7, which has sent three messages, and has received these of them.
    fn session(numbers: &[usize], end: Option<End>) -> Session {
        let all = numbered(&["7:1", "7:2", "7:3"]);
        let mut session = Session::new(7, 0, Instant::now());
        session.joined_after = Some(0);
        session.sent = 3;
        session.end = end;
        for number in numbers {
            session.receive(all[number - 1].clone());
        }
        session
    }

    #[test]
    fn only_gapless_and_durable_runs_pass() {
        let restart = Some(End::Closed(Some(RESTART)));
        let all = ["7:1", "7:2", "7:3"];
        let cases: [(&[usize], _, &[&str], _); 11] = [
            (&[1, 2, 3], None, &all, ""),
            (&[1], restart, &["7:1", "7:2", "8:1"], ""),
            (&[1, 3], restart, &all, "instead of"),
            (&[1, 1], restart, &all, "instead of"),
            (&[1, 2], restart, &["7:1"], "instead of None"),
            (&[1, 2], restart, &["7:1", "8:1"], "instead of Some"),
            (&[1], restart, &["7:1", "7:3"], "its message 2"),
            (&[1], restart, &["7:1", "7:1"], "its message 2"),
            (&[1, 2], None, &all, "missed"),
            (&[1, 2], None, &["7:1", "7:2"], "missed"),
            (&[1], Some(End::Closed(Some(1011))), &all, "1011"),
        ];
        for (numbers, end, stored, words) in cases {
            let found = check(&[session(numbers, end)], &[], &numbered(stored)).join("\n");
            let is_expected = found.contains(words) && found.is_empty() == words.is_empty();
            assert!(is_expected, "{numbers:?} of {stored:?}: {found:?}");
        }
    }

    #[test]
    fn a_socket_may_break_only_with_its_node() {
        let mut broken = session(&[], None);
        let began = broken.began;
        let after = |seconds: u64| began + Duration::from_secs(seconds);
        broken.began = after(2);
        broken.end = Some(End::Broken(after(4)));
        for (node, second, violations) in [(0, 3, 0), (1, 3, 1), (0, 1, 1), (0, 5, 1)] {
            let during = after(second)..=after(second);
            let found = check(std::slice::from_ref(&broken), &[Kill { node, during }], &[]);
            assert_eq!(found.len(), violations, "node {node} at {second} s");
        }
    }
}
