/**
 * Records all client requests and responses of a run, in order. At the end of the run,
 * `registers.ts` checks this history for linearizability.
 *
 * Each API object is treated as a register, identified by its kind and name. Each write stores a
 * unique label in the object, so a read shows which write it saw.
 *
 * A create stores a label such as `c7`, and updates extend it, as in `c7.12`. So an object that is
 * removed and created again gets labels with a new prefix.
 */
export type Kind = 'service' | 'node' | 'secret' | 'config' | 'network'

export type Request =
  | { readonly kind: 'create'; readonly label: string }
  | { readonly kind: 'update'; readonly from: string; readonly to: string }
  | { readonly kind: 'rollback'; readonly from: string }
  /**
   * A request to remove an object. A secret or config can have several versions, and the request
   * removes only one: `from`, the version that the client last saw.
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
   * The service specs that allow an automatic rollback if their update fails. Each spec is
   * identified by the unique label that a client wrote into it.
   */
  readonly rollsBack: Set<string> = new Set()
  /** For the label of each spec that failed its verification, the label that the managers restored. */
  readonly restored: Map<string, Set<string>> = new Map()
  /**
   * The labels of the service specs that the cluster itself has updated to use a new version of a
   * secret or config. A label identifies a spec, because simulated clients give each spec a unique
   * one.
   */
  readonly movedOn: Set<string> = new Set()
  #events = 0
  #labelCount = 0

  newLabel(): string {
    return `c${++this.#labelCount}`
  }

  /**
   * Returns a unique label for a new write to an existing object. Labels have the form `<object>`
   * or `<object>.<write>`. The result takes its object part from the argument: `c7` or `c7.9` might
   * yield `c7.12`.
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
 * Simulated clients mark each write with a unique Docker label: `c7` for a create, and for example
 * `c7.12` for a later update. Given either label, this returns `c7`. Returns an empty string for an
 * empty label.
 */
export function creationOf(label: string): string {
  return label.split('.')[0] ?? ''
}
