/** Runs the `BranchFollower` while this node is a manager, and carries out its jobs and writes. */

import { rm } from 'node:fs/promises'
import { defined } from '../../lib/assert.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { messageOf } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { BranchFollower, type FollowerEffect } from '../../manager/git/follower.ts'
import { localCaller } from '../../manager/manager.ts'
import {
  type Branch,
  checkGitServer,
  findOtherAuthor,
  findSecretData,
} from '../../manager/model/following/branches.ts'
import { getOwnerRights } from '../../manager/model/following/owner.ts'
import type { CommitRun } from '../../proto/gen/branches.ts'
import { emptyCommitBuilt } from '../../proto/gen/branches.ts'
import type { LoopPart, RoundTime } from '../io/main-loop.ts'
import { runJob } from '../jobs/run-job.ts'
import type { ManagerShell } from '../manager/manager-shell.ts'
import type { CommitHost } from './deploy-commit.ts'

type Manager = Pick<ManagerShell, 'view' | 'status' | 'write' | 'runner'>

export type FollowerShellOptions = {
  readonly log: Log
  /** Returns undefined while this node runs no manager. */
  readonly findManager: () => Manager | undefined
  readonly host: CommitHost
}

type Current = { readonly shell: Manager; readonly follower: BranchFollower }

const TICK_MS = 250
const CHECK_MS = 60 * SECOND_MS

export class FollowerShell implements LoopPart {
  readonly #options: FollowerShellOptions
  readonly #jobs = new Map<string, AbortController>()
  readonly #cleaned: Promise<unknown>
  #current: Current | undefined
  #tickedMs = -Infinity

  constructor(options: FollowerShellOptions) {
    this.#options = options
    // A daemon that was killed during a job has left its files behind.
    const { directory, runDirectory } = options.host
    this.#cleaned = Promise.allSettled(
      [directory, runDirectory].map((path) => rm(path, { recursive: true, force: true })),
    )
  }

  round(time: RoundTime): void {
    if (time.monotonicMs - this.#tickedMs < TICK_MS) return
    this.#tickedMs = time.monotonicMs
    const shell = this.#options.findManager()
    if (shell !== this.#current?.shell) {
      for (const job of this.#jobs.values()) job.abort()
      this.#current = shell && { shell, follower: new BranchFollower(newId(systemRandom)) }
    }
    const current = this.#current
    if (current === undefined) return
    runJob(current.shell.runner, 'branches', {
      tick: () =>
        current.follower.tick(current.shell.view(), current.shell.status().isLeading, time),
      perform: (effect) => this.#perform(current, effect),
      reset: () => {
        this.#current = undefined
      },
    })
  }

  async #perform(current: Current, effect: FollowerEffect): Promise<void> {
    const { shell, follower } = current
    const { branch } = effect
    const { id, stack } = branch
    switch (effect.kind) {
      case 'abort':
        return this.#jobs.get(id)?.abort()
      case 'check':
        return this.#runJob(
          id,
          (signal) => this.#check(shell, branch, signal),
          (result) => follower.checked(id, result),
        )
      case 'build':
        return this.#runJob(
          id,
          (signal) => this.#build(shell, branch, effect.run, signal),
          (result) => follower.built(id, { ...emptyCommitBuilt, ...result }),
        )
      case 'report':
        await shell
          .write({
            caller: localCaller,
            body: { kind: 'branchReport', branchReport: effect.report },
          })
          .catch((error) => this.#options.log.debug({ error, stack }, 'a report was not stored'))
        return follower.written(id)
      default:
        return effect satisfies never
    }
  }

  async #runJob<T>(
    id: string,
    work: (signal: AbortSignal) => Promise<T>,
    report: (result: T | { readonly error: string }) => void,
  ): Promise<void> {
    const job = new AbortController()
    this.#jobs.set(id, job)
    await this.#cleaned
    const result = await work(job.signal).catch((error: unknown) => ({
      error: messageOf(error) || 'the cause is unknown',
    }))
    if (this.#jobs.get(id) === job) this.#jobs.delete(id)
    if (!job.signal.aborted) report(result)
  }

  async #check(shell: Manager, { settings }: Branch, signal: AbortSignal) {
    const credentials = findSecretData(shell.view(), settings.credentialsSecret)
    const [{ withGit }, { findHead }] = await Promise.all([
      import('./git.ts'),
      import('./checkout.ts'),
    ])
    const remote = { ...settings, credentials }
    const head = await withGit(this.#options.host, remote, CHECK_MS, signal, (git) =>
      findHead(git, settings),
    )
    return { head }
  }

  async #build(shell: Manager, branch: Branch, run: CommitRun, signal: AbortSignal) {
    const { host, log } = this.#options
    const { stack, settings, following } = branch
    const view = shell.view()
    const credentials = findSecretData(view, settings.credentialsSecret)
    const owner = defined(following.owner, 'a following has an owner')
    const { deployCommit } = await import('./deploy-commit.ts')
    const checkHost = (name: string): void => {
      for (const each of [owner, findOtherAuthor(branch) ?? owner])
        checkGitServer(getOwnerRights(shell.view(), each, Date.now()), name)
    }
    const result = await deployCommit(host, { branch, run, owner, credentials, checkHost }, signal)
    const facts = { stack, commit: run.commit }
    if (result.error !== '' && !signal.aborted)
      log.warn({ ...facts, reason: result.error }, 'a commit was not deployed')
    return result
  }
}
