/** The shapes of keys that keep their value in the swarm until a file turns them off explicitly. */
import { parseBoolean } from './interpolate.ts'
import { type Json, refuseNode, valueText } from './node.ts'
import { duration, type Shape } from './shape.ts'

/** Prints `empty` where the shape would leave the key out. */
export function keepEmpty(shape: Shape, empty: Json): Shape {
  return { ...shape, print: (node, path) => shape.print(node, path) ?? empty }
}

const anyDuration = duration({ keepsZero: true })

export const durationOrZero: Shape = {
  ...anyDuration,
  check: (node, path) => {
    if (node.kind !== 'value' || node.value !== 0) anyDuration.check(node, path)
  },
}

/** Accepts `false` in place of a mapping. */
export function orFalse(shape: Shape): Shape {
  return {
    check: (node, path) => {
      if (node.kind !== 'value') shape.check(node, path)
      else if (parseBoolean(valueText(node)) !== false)
        throw refuseNode(node, path, 'must be a mapping, or false to turn it off')
    },
    print: (node, path) => (node.kind === 'value' ? false : shape.print(node, path)),
  }
}
