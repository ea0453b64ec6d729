/**
 * Caches the JSON text of stored objects. This helps because a client that waits for a service
 * polls the same services, tasks and nodes five times a second.
 *
 * The cache needs no invalidation, because stored objects are immutable. A cached text is
 * garbage-collected together with its object.
 */
import type { JsonObject } from '../shape/shape.ts'

export class JsonCache<T extends object> {
  readonly #toJson: (object: T) => JsonObject
  readonly #texts = new WeakMap<T, string>()

  constructor(toJson: (object: T) => JsonObject) {
    this.#toJson = toJson
  }

  /**
   * Returns an object's JSON text from the cache, and appends the extra fields in the second
   * argument. The extra fields can change at any time, so they are not cached.
   */
  text(object: T, members: JsonObject = {}): string {
    const text = this.#texts.getOrInsertComputed(object, () => JSON.stringify(this.#toJson(object)))
    const added = JSON.stringify(members)
    return added === '{}' ? text : `${text.slice(0, -1)},${added.slice(1)}`
  }

  list(objects: readonly T[], membersOf: (object: T) => JsonObject = () => ({})): string {
    return `[${objects.map((object) => this.text(object, membersOf(object))).join(',')}]`
  }
}
