/**
 * Records all client requests and responses of a run, in order. At the end of the run,
 * `registers.ts` checks this history for linearizability.
 *
 * Each API object is treated as a register, identified by its kind and name. Each write stores a
 * unique label in the object, so a read shows which write it saw.
 *
 * An object created with the label `c7` gets labels such as `c7.12` from later writes. This shared
 * prefix distinguishes it from an earlier object with the same name.
 */
export type Kind = 'service' | 'node' | 'secret' | 'config' | 'network'

export type Request =
  | { readonly kind: 'create'; readonly label: string }
  | { readonly kind: 'update'; readonly from: string; readonly to: string }
  | { readonly kind: 'rollback'; readonly from: string }
  /**
   * A request to remove an object. For a secret or config, `from` identifies the version that the
   * client last saw. Each version has its own id, so the request can remove only that version.
   */
  | { readonly kind: 'remove'; readonly creation: string; readonly from?: string }
  /**
   * Reads the object. The result must include everything that was committed before the read began.
   */
  | { readonly kind: 'read' }
  /**
   * Not a real request, but a marker in an object's request history. It means that
   * `--force-new-cluster` reset that object to the value that the surviving manager had.
   */
  | { readonly kind: 'restore'; readonly label: string; readonly previous: string }

/**
 * The result of a request. An unanswered request may have taken effect, or may take effect later.
 */
export type Answer =
  | { readonly kind: 'done' }
  /** The request was refused because the name is already taken. */
  | { readonly kind: 'exists' }
  /** The request was refused, because the object does not exist. */
  | { readonly kind: 'missing' }
  /** The request was refused because the object changed after the client read it. */
  | { readonly kind: 'changed' }
  | { readonly kind: 'unknown' }
  /**
   * The result of a read: the label that the client saw in the object, or an empty string if the
   * object does not exist. The label shows which write was read, because each write stores a unique
   * one.
   */
  | { readonly kind: 'value'; readonly label: string }

export type Call = {
  readonly request: Request
  /**
   * The logical times (event numbers) of the request and its response. If request A was answered
   * before request B was sent, A must take effect before B.
   */
  readonly invokedAt: number
  answeredAt: number | undefined
  answer: Answer
}

export type Register = {
  readonly kind: Kind
  readonly name: string
  readonly calls: Call[]
}

export class History {
  readonly registers: Map<string, Register> = new Map()
  /**
   * The labels of all writes that clients requested. Each write has a unique label, so the checker
   * can tell which write an object holds.
   */
  readonly labels: Set<string> = new Set()
  /**
   * The service specs that request an automatic rollback if their update fails. Each spec is
   * identified by the unique label that a client wrote into it.
   */
  readonly rollsBack: Set<string> = new Set()
  /**
   * The service specs that the cluster has modified on its own, to make them refer to a new version
   * of a secret or config. Simulated clients write a unique Docker label into every spec, and this
   * set holds those labels.
   */
  readonly movedOn: Set<string> = new Set()
  /**
   * Identifies the service writes that were sent during an unfinished rolling update. If such a
   * write affects no tasks, the spec saved for rollback stays unchanged.
   */
  readonly mayKeepPrevious: Set<string> = new Set()
  #events = 0
  #labelCount = 0

  newLabel(): string {
    return `c${++this.#labelCount}`
  }

  /**
   * Returns a unique label that identifies a new write to an existing object. `label` is the label
   * of any earlier write to that object. The result keeps the part before the dot and appends a new
   * number: `c7` or `c7.9` might yield `c7.12`.
   */
  nextLabel(label: string): string {
    return `${creationOf(label)}.${++this.#labelCount}`
  }

  /** Records that a client sends a request. The caller adds the answer later. */
  begin(kind: Kind, name: string, request: Request): Call {
    if (request.kind === 'create') this.labels.add(request.label)
    if (request.kind === 'update') this.labels.add(request.to)
    const call: Call = {
      request,
      invokedAt: ++this.#events,
      answeredAt: undefined,
      answer: { kind: 'unknown' },
    }
    const key = `${kind} ${name}`
    const register = this.registers.get(key)
    if (register === undefined) this.registers.set(key, { kind, name, calls: [call] })
    else register.calls.push(call)
    return call
  }

  end(call: Call, answer: Answer): void {
    if (answer.kind === 'unknown') return
    call.answeredAt = ++this.#events
    call.answer = answer
  }

  /**
   * Records that `--force-new-cluster` reset every object to its value on the surviving manager.
   * `find` returns that value for a given object.
   */
  restore(
    find: (register: Register) => { readonly label: string; readonly previous: string },
  ): void {
    for (const register of this.registers.values()) {
      const request = { kind: 'restore', ...find(register) } as const
      this.end(this.begin(register.kind, register.name, request), { kind: 'done' })
    }
  }

  /** Removes a request that is known to have had no effect. */
  drop(kind: Kind, name: string, call: Call): void {
    const calls = this.registers.get(`${kind} ${name}`)?.calls
    const at = calls?.indexOf(call) ?? -1
    if (at >= 0) calls?.splice(at, 1)
  }
}

/**
 * Returns the label with which an object was created, given the label of any write to that object.
 * For example, an object created with `c7` gets labels such as `c7.12` from later writes. Returns
 * an empty string for an empty label.
 */
export function creationOf(label: string): string {
  return label.split('.')[0] ?? ''
}
