/**
 * The contents of a simulated volume are the history of its writes. Each write points to the one
 * before it, so a copy or a snapshot is only a pointer, and two histories are easy to compare.
 */

export type Write = {
  readonly before: History
  readonly count: number
  readonly atMs: number
  readonly taskId: string
  /** Set if a migration has made this write through the task. It is the migration's image. */
  readonly migration?: string
  /** Set if this write has ended a rewind to that checkpoint, whose history comes before it. */
  readonly rewoundTo?: string
  /** Set if this is the note of a rewind that is half-way. It is the write that will end it. */
  readonly pending?: Write
}

/** The newest write, or undefined for an empty volume. */
export type History = Write | undefined

export function withWrite(before: History, taskId: string, atMs: number): Write {
  return { before, count: (before?.count ?? 0) + 1, atMs, taskId }
}

/** Returns the writes of `history` that `other` lacks, the newest one first. */
export function listMissing(history: History, other: History): readonly Write[] {
  const missing: Write[] = []
  let [own, others] = [history, other]
  while (own !== undefined && own !== others) {
    if (others !== undefined && others.count >= own.count) others = others.before
    else {
      missing.push(own)
      own = own.before
    }
  }
  return missing
}
