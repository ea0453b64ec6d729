/**
 * Converts log driver settings to and from Docker's JSON. They appear both in service specs and in
 * the swarm's defaults.
 */
import { emptyLogDriver, type LogDriver } from '../../proto/gen/specs.ts'
import { fieldsOf, labels, object, type Shape, text } from './shape.ts'

const of = fieldsOf<LogDriver>()

export const logDriver: Shape<LogDriver> = object(emptyLogDriver, {
  Name: of.some('name', text),
  Options: of.some('options', labels),
})
