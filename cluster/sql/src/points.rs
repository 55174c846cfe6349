//! Crash points: tests stop the process at these points and check the files.

/// Marks a crash point. Does nothing outside of tests.
#[cfg(not(test))]
pub(crate) fn reached(_name: &'static str) {}

#[cfg(test)]
pub(crate) use hook::{ignore, reached, watch};

#[cfg(test)]
mod hook {
    use std::cell::RefCell;

    type Hook = Box<dyn FnMut(&'static str)>;
    thread_local! {
        static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
    }

    pub(crate) fn watch(hook: impl FnMut(&'static str) + 'static) {
        HOOK.with(|h| *h.borrow_mut() = Some(Box::new(hook)));
    }

    pub(crate) fn ignore() {
        HOOK.with(|h| *h.borrow_mut() = None);
    }

    pub(crate) fn reached(name: &'static str) {
        let hook = HOOK.with(|h| h.borrow_mut().take());
        if let Some(mut hook) = hook {
            hook(name);
            HOOK.with(|h| *h.borrow_mut() = Some(hook));
        }
    }
}
