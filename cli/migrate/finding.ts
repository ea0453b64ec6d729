/** Defines a line of a migration's plan. */

export type Finding = {
  /** A `blocker` prevents the move. A `warning` is a difference that can break a service. */
  readonly kind: 'blocker' | 'warning' | 'note'
  readonly text: string
}

export function blocker(text: string): Finding {
  return { kind: 'blocker', text }
}

export function warning(text: string): Finding {
  return { kind: 'warning', text }
}

export function note(text: string): Finding {
  return { kind: 'note', text }
}

export function listTexts(findings: readonly Finding[], kind: Finding['kind']): readonly string[] {
  return [...new Set(findings.filter((each) => each.kind === kind).map(({ text }) => text))]
}
