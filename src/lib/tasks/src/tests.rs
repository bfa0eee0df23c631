use crate::pace::{Pace, Pause};
use crate::relapses::Relapses;
use crate::{Next, Tasks};
use std::cell::Cell;
use std::future::ready;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

const INTERVAL: Duration = Duration::from_millis(5);
/// Well below the time after which an idle task runs anyway.
const TIMEOUT: Duration = Duration::from_secs(30);

fn tasks() -> (Tasks, watch::Receiver<String>) {
    let (sender, health) = watch::channel(String::new());
    (Tasks::new(move |summary| drop(sender.send_replace(summary))), health)
}

#[test]
fn the_backoff_doubles_up_to_its_limit_but_is_never_shorter_than_the_interval() {
    for (interval_s, expected) in [(1, [1, 2, 4, 4]), (3, [3, 6, 10, 10]), (15, [15; 4])] {
        let min = Duration::from_secs(interval_s);
        assert_eq!(
            [1, 2, 3, u32::MAX].map(|count| Pace::new(min).after_failures(count)),
            expected.map(|max_s| Pause { min, max: Duration::from_secs(max_s) })
        );
    }
}

#[tokio::test]
async fn an_idle_task_runs_once_for_the_changes_during_its_step() {
    let (tasks, _) = tasks();
    let mut task = tasks.start("work", INTERVAL);
    tasks.announce_change();
    tasks.announce_change();
    let started = Instant::now();
    timeout(TIMEOUT, task.wait(Next::OnChange)).await.unwrap();
    assert!(started.elapsed() >= INTERVAL);
    timeout(INTERVAL * 10, task.wait(Next::OnChange)).await.unwrap_err();
}

#[tokio::test]
async fn only_repeated_failures_are_published_until_the_task_recovers_or_ends() {
    let (tasks, health) = tasks();
    let mut task = tasks.start("write the file", INTERVAL);
    let (failure, text) = (Err("the disk is full"), "cannot write the file: the disk is full");
    for (result, expected) in
        [(failure, ""), (failure, text), (Ok(Next::Interval), ""), (failure, ""), (failure, text)]
    {
        task.finish_step(result).await;
        assert_eq!(*health.borrow(), expected);
    }
    assert_eq!(task.finish_step_or_give_up(failure, TIMEOUT).await, Ok(()));
    assert_eq!(task.finish_step_or_give_up(failure, INTERVAL).await, Err("the disk is full"));
    drop(task);
    assert_eq!(*health.borrow(), "");
}

#[test]
fn only_frequent_and_lasting_relapses_are_reported() {
    // Each round has some successes and then a failure. Returns the first round that is reported.
    let first_reported = |successes: u32, pause_s: u64| {
        let (mut relapses, mut now, pause) =
            (Relapses::default(), Instant::now(), Duration::from_secs(pause_s));
        (1..100).find(|_| {
            (0..successes).for_each(|_| relapses.record_success(pause));
            now += pause * (successes + 1);
            relapses.record_failure(now).is_some()
        })
    };
    for (successes, pause_s, expected) in
        [(1, 1, Some(31)), (9, 1, Some(10)), (1, 3600, Some(10)), (10, 1, None), (5, 60, None), (0, 1, None)]
    {
        assert_eq!(first_reported(successes, pause_s), expected, "{successes} successes of {pause_s} s");
    }
}

#[tokio::test]
async fn a_relapse_outlasts_a_success_and_ends_without_a_step() {
    let (tasks, mut health) = tasks();
    let essential = tasks.publishing_to(|summary| panic!("{summary}"));
    let mut task = essential.start("work", INTERVAL);
    task.report_relapse(&"deadlock", TIMEOUT);
    task.wait(Next::Interval).await;
    assert_eq!(*health.borrow(), "cannot work: it fails repeatedly, most recently with: deadlock");
    task.report_relapse(&"deadlock", INTERVAL);
    timeout(TIMEOUT, health.wait_for(String::is_empty)).await.unwrap().unwrap();
    task.report_relapse(&"deadlock", TIMEOUT);
    drop(task);
    assert_eq!(*health.borrow(), "");
}

#[test]
fn many_long_errors_fit_into_a_heartbeat() {
    let (tasks, health) = tasks();
    for purpose in ["a", "bb", "c", "d", "e"] {
        tasks.health.set(purpose, Some("é".repeat(1000)));
    }
    let summary = health.borrow().clone();
    assert!(summary.len() <= 400 && summary.contains("…; cannot c: é"), "{summary}");
    assert!(summary.ends_with("and 2 more in the log"), "{summary}");
}

#[tokio::test]
async fn a_cache_keeps_a_value_until_a_change_and_never_an_error() {
    let (tasks, _) = tasks();
    let mut cache = tasks.cached();
    assert_eq!(cache.get(ready(Ok::<_, &str>(1))).await, Ok(&1));
    assert_eq!(cache.get(ready(Err("not read"))).await, Ok(&1));
    tasks.announce_change();
    assert_eq!(cache.get(ready(Err("failed"))).await, Err("failed"));
    assert_eq!(cache.get(ready(Ok::<_, &str>(2))).await, Ok(&2));
    for (read, expected) in [(3, 3), (0, 0), (4, 0)] {
        assert_eq!(cache.get_while(ready(Ok::<_, &str>(read)), |count| *count == 0).await, Ok(&expected));
    }
}

#[tokio::test]
async fn only_a_revision_that_is_known_to_be_the_same_is_not_a_change() {
    let (tasks, _) = tasks();
    let reads = [
        (Ok(Some(1)), true),
        (Ok(Some(1)), false),
        (Err("unreachable"), true),
        (Ok(Some(1)), true),
        (Ok(None), true),
        (Ok(None), true),
    ];
    let (next, count) = (Cell::new(Ok(None)), watch::Sender::new(0));
    let (mut changes, mut was_read) = (tasks.changes.subscribe(), count.subscribe());
    let mut follow = Box::pin(tasks.follow_revision(|| {
        count.send_modify(|count| *count += 1);
        ready(next.get())
    }));
    for (read, is_change) in reads {
        next.set(read);
        tokio::select! {
            biased;
            _ = was_read.changed() => {}
            never = &mut follow => match never {},
        }
        assert_eq!(changes.borrow_and_update().has_changed(), is_change, "{read:?}");
    }
}

#[tokio::test]
async fn a_hung_step_is_published_until_it_finishes_but_a_long_pause_is_not() {
    let (tasks, mut health) = tasks();
    let mut task = tasks.start("work", INTERVAL).with_step_limit(Some(INTERVAL));
    let is_hung = |text: &String| text.starts_with("cannot work: it has not finished within");
    for _ in 0..2 {
        timeout(TIMEOUT, health.wait_for(is_hung)).await.unwrap().unwrap();
        drop(task.finish_step(Ok::<_, &str>(Next::Interval)));
        assert_eq!(*health.borrow(), "");
    }
    timeout(INTERVAL * 10, task.wait(Next::OnChange)).await.unwrap_err();
    assert_eq!(*health.borrow(), "");

    let cancelled = tasks.start("work", INTERVAL).with_step_limit(Some(INTERVAL));
    timeout(TIMEOUT, health.wait_for(is_hung)).await.unwrap().unwrap();
    drop(cancelled);
    assert_eq!(*health.borrow(), "");
}

#[tokio::test]
async fn waiting_for_work_is_not_a_hang_but_the_next_step_can_be() {
    let (tasks, mut health) = tasks();
    let task = tasks.start("work", INTERVAL).with_step_limit(Some(INTERVAL));
    task.idle_until(timeout(INTERVAL * 10, health.changed())).await.unwrap_err();
    timeout(TIMEOUT, health.wait_for(|text| text.contains("has not finished"))).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_step_after_a_cancelled_wait_can_hang() {
    let (tasks, mut health) = tasks();
    let task = tasks.start("work", INTERVAL).with_step_limit(Some(INTERVAL));
    timeout(INTERVAL, task.idle_until(std::future::pending::<()>())).await.unwrap_err();
    timeout(TIMEOUT, health.wait_for(|text| text.contains("has not finished"))).await.unwrap().unwrap();
}
