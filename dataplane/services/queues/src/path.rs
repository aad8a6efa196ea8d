//! Distinguishes the two delivery paths of a queue: ordinary records and dead letters.

use std::ops::{Index, IndexMut};

/// Whether an operation is on ordinary records or on dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    Normal,
    DeadLetter,
}

impl Path {
    pub const ALL: [Self; 2] = [Self::Normal, Self::DeadLetter];

    pub fn is_dead(self) -> bool {
        self == Self::DeadLetter
    }
}

/// One value for each [`Path`].
#[derive(Debug, Default)]
pub struct PerPath<T> {
    normal: T,
    dead_letter: T,
}

impl<T> Index<Path> for PerPath<T> {
    type Output = T;

    fn index(&self, path: Path) -> &T {
        match path {
            Path::Normal => &self.normal,
            Path::DeadLetter => &self.dead_letter,
        }
    }
}

impl<T> IndexMut<Path> for PerPath<T> {
    fn index_mut(&mut self, path: Path) -> &mut T {
        match path {
            Path::Normal => &mut self.normal,
            Path::DeadLetter => &mut self.dead_letter,
        }
    }
}
