/** Tests that a manager is allowed to lead only while a quorum of managers can connect to it. */
import { expect, test } from 'vitest'
import { Reachability } from './reachability.ts'

const voters = (...raftIds: readonly number[]) =>
  raftIds.map((raftId) => ({ raftId, isVoter: true }))

/**
 * Simulates manager 1 of a Raft group. Time advances in 100 ms steps. In each step, the members
 * chosen by the test send a probe, which shows that they can reach manager 1.
 */
class Story {
  readonly reachability = new Reachability(1, 0)
  members = voters(1, 2, 3)
  probes = 0
  #nowMs = 0

  pass(durationMs: number, ...probing: readonly number[]): boolean {
    for (const endMs = this.#nowMs + durationMs; this.#nowMs < endMs;) {
      this.#nowMs += 100
      if (this.reachability.tick(this.#nowMs)) this.probes += 1
      for (const raftId of probing) this.reachability.note(raftId)
      this.reachability.isReachable(this.members)
    }
    return this.reachability.isReachable(this.members)
  }

  /** Simulates suspending this manager's process. */
  standStill(durationMs: number): boolean {
    this.#nowMs += durationMs
    this.reachability.tick(this.#nowMs)
    return this.reachability.isReachable(this.members)
  }
}

test('a manager is unreachable after five seconds without probes, and reachable again after the next one', () => {
  const story = new Story()

  expect([story.pass(4_900), story.pass(200), story.pass(100, 2)]).toEqual([true, false, true])
})

test('this manager and one other are a quorum of three, but not of five', () => {
  const story = new Story()
  const ofThree = story.pass(20_000, 2)
  story.members = voters(1, 2, 3, 4, 5)

  expect([ofThree, story.pass(20_000, 2), story.pass(200, 2, 3)]).toEqual([true, false, true])
})

test('a new member has five seconds for its first probe', () => {
  const story = new Story()
  story.members = voters(1)
  const alone = story.pass(60_000)
  story.members = voters(1, 2)

  expect([alone, story.pass(4_000), story.pass(2_000)]).toEqual([true, true, false])
})

test('time during which this process was stalled is not counted', () => {
  const story = new Story()
  story.pass(10_000, 2)

  expect(story.standStill(60_000)).toBe(true)
})
