/**
 * Finds many words in a text at once, with the automaton of Aho and Corasick. The time grows with the
 * length of the words plus that of the text, and not with their product.
 */

export type Span = { readonly start: number; readonly end: number }

const CODE_COUNT = 0x10000

/** Returns a function that lists where the words occur, in order. Words that overlap share a span. */
export function newWordFinder(words: readonly string[]): (text: string) => readonly Span[] {
  const automaton = new Automaton(words)
  return (text) => {
    const spans: Span[] = []
    for (let end = 1, state = 0; end <= text.length; end++) {
      state = automaton.step(state, text.charCodeAt(end - 1))
      let start = end - automaton.getMatchLength(state)
      if (start === end) continue
      while (start < (spans.at(-1)?.end ?? 0)) start = Math.min(start, spans.pop()?.start ?? 0)
      spans.push({ start, end })
    }
    return spans
  }
}

/** Each state stands for a prefix of a word. State 0 is the empty prefix. */
class Automaton {
  /** The character that leads from a state to the state with the next number, or -1. */
  readonly #codes: Int32Array
  /** All other edges. Each word adds at most one, so long words need little memory. */
  readonly #branches = new Map<number, number>()
  /** The state of the longest proper suffix that is a prefix too. */
  readonly #fallbacks: Int32Array
  readonly #matchLengths: Int32Array
  #last = 0

  constructor(words: readonly string[]) {
    const size = words.reduce((sum, { length }) => sum + length, 1)
    this.#codes = new Int32Array(size).fill(-1)
    this.#fallbacks = new Int32Array(size)
    this.#matchLengths = new Int32Array(size)
    for (const word of words) this.#add(word)
    this.#link(words)
  }

  step(from: number, code: number): number {
    for (let state = from; ; state = this.#fallbacks[state] ?? 0) {
      const next = this.#follow(state, code)
      if (next !== 0 || state === 0) return next
    }
  }

  /** Returns the length of the longest word that ends in this state, or 0. */
  getMatchLength(state: number): number {
    return this.#matchLengths[state] ?? 0
  }

  #follow(state: number, code: number): number {
    if (this.#codes[state] === code) return state + 1
    return this.#branches.get(state * CODE_COUNT + code) ?? 0
  }

  #add(word: string): void {
    let state = 0
    for (let at = 0; at < word.length; at++) {
      const code = word.charCodeAt(at)
      if (state === this.#last) this.#codes[this.#last++] = code
      else if (this.#follow(state, code) === 0)
        this.#branches.set(state * CODE_COUNT + code, ++this.#last)
      state = this.#follow(state, code)
    }
    this.#matchLengths[state] = word.length
  }

  /** A fallback depends on those of shorter prefixes, so all words advance together. */
  #link(words: readonly string[]): void {
    const walks = words
      .map((word) => ({ word, state: 0 }))
      .sort((left, right) => right.word.length - left.word.length)
    for (let at = 0; at < (walks[0]?.word.length ?? 0); at++)
      for (const walk of walks) {
        if (at >= walk.word.length) break
        const code = walk.word.charCodeAt(at)
        const fallback = at === 0 ? 0 : this.step(this.#fallbacks[walk.state] ?? 0, code)
        walk.state = this.#follow(walk.state, code)
        this.#fallbacks[walk.state] = fallback
        this.#matchLengths[walk.state] ||= this.getMatchLength(fallback)
      }
  }
}
