/**
 * Decides whether `{{` in the value of a variable starts one of Swarm's templates, or is plain
 * text. Nodes expand every `{{` in a spec, so plain text is escaped before it is sent.
 */

/** Matches an action that uses the task's data, such as `.Task.Slot` or `with .Node`. */
const SWARM_FIELD = /(?<![\w)])\.(?:Service|Node|Task)\b/
/** The start of an action whose string has `{{` in it, as in `{{"{{"}}`. */
const ESCAPE = /^-?\s*(?:print\w*\s+(?:"[^"]*"\s+)?)?["`][^"`]*$/

/** Returns the value for a spec. Only a value that is written as one of Swarm's templates stays one. */
export function toEnvValue(value: string): string {
  if (!value.includes('{{')) return value
  const actions = value
    .split('{{')
    .slice(1)
    .map((rest) => rest.split('}}', 1)[0] ?? '')
  return actions.some(isSwarmAction) ? value : escapeTemplates(value)
}

/** Returns a template that expands to exactly this text. */
export function escapeTemplates(text: string): string {
  return text.replaceAll('{{', '{{"{{"}}')
}

function isSwarmAction(action: string): boolean {
  return SWARM_FIELD.test(action) || ESCAPE.test(action)
}
