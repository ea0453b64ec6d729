/**
 * Records which code and which data the careless operator's stack had at each instant of the simulated
 * time. It knows neither revisions nor the clocks of the hosts, so `claims.ts` can check both with it.
 */
import { isEqual } from '../../../lib/equal.ts'
import { listStackServices } from '../../../manager/model/stacks.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import type { Copy } from '../volumes/disk.ts'
import type { History } from '../volumes/writes.ts'
import { MIGRATION } from './releases.ts'
import { STACK } from './shop.ts'

type Span = { readonly fromMs: number; toMs: number }
/** The images of the stack's services, by their names. */
export type Code = ReadonlyMap<string, string>

export class Instants {
  /** Code counts from when it is stored, until a task of later code starts. */
  readonly #codes: (Span & { readonly code: Code; readonly view: View })[] = []
  /** When each service first started a task, by its ID. */
  readonly #startedMs = new Map<string, number>()
  readonly #spans = new Map<History, Span[]>()
  readonly #present = new Map<Copy, { readonly data: History; readonly span: Span }>()

  noteCode(view: View, nowMs: number): void {
    const code = getCode(view)
    if (!isEqual(code, this.#codes.at(-1)?.code))
      this.#codes.push({ code, view, fromMs: nowMs, toMs: Infinity })
  }

  noteStart({ serviceId, serviceAnnotations, spec, specVersion }: Task, nowMs: number): void {
    this.#startedMs.getOrInsert(serviceId, nowMs)
    const has = ({ code }: { readonly code: Code }): boolean =>
      code.get(serviceAnnotations?.name ?? '') === spec?.container?.image
    // A task that restarts with its old spec is no part of a deployment that returns to that image.
    const last = this.#codes.findLastIndex(
      (each) => has(each) && (each.view.services.get(serviceId)?.specVersion ?? 0) <= specVersion,
    )
    const before = this.#codes.findLastIndex((each, at) => at < last && !has(each))
    for (const each of this.#codes.slice(0, before + 1)) each.toMs = Math.min(each.toMs, nowMs)
  }

  noteData(copy: Copy, nowMs: number): void {
    const data = getData(copy.history)
    const present = this.#present.get(copy)
    if (present !== undefined && present.data === data) return
    if (present !== undefined) present.span.toMs = nowMs
    const span = { fromMs: nowMs, toMs: Infinity }
    this.#present.set(copy, { data, span })
    this.#spans.getOrInsert(data, []).push(span)
  }

  /** Returns whether all of these were there together before that time. Without `code`, any will do. */
  wereTogether(histories: readonly History[], beforeMs: number, code?: Code): boolean {
    const ofCode = code === undefined ? this.#codes : this.#listSpans(withoutMigration(code))
    const lists = [ofCode, ...histories.map((each) => this.#spans.get(getData(each)) ?? [])]
    const holds = (atMs: number): boolean =>
      lists.every((spans) => spans.some(({ fromMs, toMs }) => fromMs <= atMs && atMs <= toMs))
    return lists.flat().some(({ fromMs }) => fromMs <= beforeMs && holds(fromMs))
  }

  /** Returns when the stack had this code. A further service counts only from its first start. */
  #listSpans(code: Code): readonly Span[] {
    return this.#codes.flatMap(({ code: stored, view, fromMs, toMs }) => {
      if ([...code].some(([name, image]) => stored.get(name) !== image)) return []
      const further = listStackServices(view, STACK)
        .filter(({ spec }) => nameOfSpec(spec) !== MIGRATION && !code.has(nameOfSpec(spec)))
        .map(({ id }) => this.#startedMs.get(id) ?? Infinity)
      return { fromMs, toMs: Math.min(toMs, ...further) }
    })
  }
}

export function getCode(view: View): Code {
  return new Map(
    listStackServices(view, STACK).map(({ spec }) => [
      nameOfSpec(spec),
      spec?.task?.container?.image ?? '',
    ]),
  )
}

/** A rollback leaves a migration as it is. */
function withoutMigration(code: Code): Code {
  return new Map([...code].filter(([name]) => name !== MIGRATION))
}

/** The marks of rewinds are no data. */
function getData(history: History): History {
  const whole = history?.pending ?? history
  return whole?.rewoundTo === undefined ? whole : getData(whole.before)
}
