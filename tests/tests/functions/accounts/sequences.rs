//! Random sequences of the actions of a few colleagues, their Workspace administrator and the operator.
//!
//! Two rules must hold: nobody opens another's account, and every owner can get in by each method that they have. The
//! sequences avoid what no template can withstand: handing on a mailbox that no provider manages for the account, and
//! restoring an address that has become such a mailbox.

mod actions;
mod model;

use orama_tests::{Rng, seed, size};

use super::app::App;
use super::imports;
use model::{PEOPLE, World};

#[derive(Debug, Clone, Copy)]
enum Action {
    GetIn,
    SignInWithGoogle,
    Rename,
    TakeFreedAddress,
    ResetWorkAddress,
    ResetPassword,
    ChangePassword,
    MoveToWorkAddress,
    MoveToPrivateAddress,
    RenewSessions,
    LogOutEverywhere,
    Delete,
    Export,
    ReplacePeople,
    RebuildPeople,
}

/// The actions around Workspace addresses are listed twice, because their faults need the longest sequences.
const ACTIONS: [Action; 20] = [
    Action::GetIn,
    Action::SignInWithGoogle,
    Action::SignInWithGoogle,
    Action::Rename,
    Action::Rename,
    Action::TakeFreedAddress,
    Action::TakeFreedAddress,
    Action::ResetWorkAddress,
    Action::ResetWorkAddress,
    Action::ResetPassword,
    Action::ChangePassword,
    Action::MoveToWorkAddress,
    Action::MoveToWorkAddress,
    Action::MoveToPrivateAddress,
    Action::RenewSessions,
    Action::LogOutEverywhere,
    Action::Delete,
    Action::Export,
    Action::ReplacePeople,
    Action::RebuildPeople,
];

pub async fn accounts_stay_with_their_owners(app: &App) {
    let mut world = World::new(app, Rng::new(seed()));
    for step in 0..size(150, 1_500) {
        let who = world.rng.below(PEOPLE as u64) as usize;
        let action = world.rng.pick(&ACTIONS);
        println!("step {step}: person {who}: {action:?}");
        act(&mut world, who, action).await;
    }
    for who in 0..PEOPLE {
        world.renew_sessions(who).await;
        world.get_in_by_every_method(who).await;
    }
}

async fn act(world: &mut World<'_>, who: usize, action: Action) {
    match action {
        Action::SignInWithGoogle => world.use_google(who).await,
        Action::Rename => world.rename(who),
        Action::TakeFreedAddress => {
            world.take_freed_address(who);
            world.reset_work_address(who).await;
        }
        Action::ResetWorkAddress => world.reset_work_address(who).await,
        Action::RenewSessions => world.renew_sessions(who).await,
        Action::Export => {
            imports::export(world.app).await;
            world.note_export();
        }
        Action::ReplacePeople => {
            if world.restore_export() {
                imports::replace_people(world.app).await;
            }
        }
        Action::RebuildPeople => imports::rebuild_people(world.app).await,
        // The remaining actions need an account.
        _ if world.people[who].account.is_none() => world.join(who).await,
        Action::GetIn => world.get_in_by_every_method(who).await,
        Action::ResetPassword => world.reset_password(who).await,
        Action::ChangePassword => world.change_password(who).await,
        Action::MoveToWorkAddress => world.move_to_work_address(who).await,
        Action::MoveToPrivateAddress => world.move_to_private_address(who).await,
        Action::LogOutEverywhere => world.log_out_everywhere(who).await,
        Action::Delete => world.delete(who).await,
    }
}
