/** Reads and writes a volume's driver and options, which are stored in one map (`rules/volume-options.ts`). */

import { unlessEmpty } from '../../../rules/stack/mapping.ts'
import { driverOf, withDriver } from '../../../rules/volume-options.ts'
import { type Field, labels, text } from '../shape.ts'

type Options = ReadonlyMap<string, string>

/** Returns the fields for the map at `key`. */
export function driverFields<K extends string, T extends Readonly<Record<K, Options>>>(
  key: K,
): Record<'Name' | 'Options', Field<T>> {
  return {
    Name: {
      read: (value, json, path) => ({
        ...value,
        [key]: withDriver(value[key], text.read(json ?? '', path)),
      }),
      write: (value) => (driverOf(value[key]) === 'local' ? undefined : driverOf(value[key])),
    },
    Options: {
      read: (value, json, path) => ({
        ...value,
        [key]: withDriver(labels.read(json ?? {}, path), driverOf(value[key])),
      }),
      write: (value) => unlessEmpty(Object.fromEntries(withDriver(value[key], 'local'))),
    },
  }
}
