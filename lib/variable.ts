/** Reads environment variables that are written as `NAME=value`. */

/** Splits a variable into its name and its value. The value is empty if there is no `=`. */
export function splitVariable(variable: string): readonly [string, string] {
  const at = variable.indexOf('=')
  return at < 0 ? [variable, ''] : [variable.slice(0, at), variable.slice(at + 1)]
}
