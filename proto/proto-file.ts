/**
 * Defines the code generator's model of a .proto file. `generate.ts` builds the model, and
 * `emit.ts` generates TypeScript from it. The model omits features that this project does not use
 * (groups, extensions, options, `fixed64`), so `generate.ts` refuses them. All names in the model
 * are already TypeScript names.
 */

/**
 * The declarations in a .proto file. Nested declarations are flattened into the same lists as
 * top-level ones.
 */
export interface ProtoFile {
  /**
   * The .proto file's path as it would appear in an import: relative to the root directory, with
   * forward slashes.
   */
  readonly path: string
  readonly enums: readonly EnumType[]
  readonly messages: readonly MessageType[]
  readonly services: readonly ServiceType[]
}

export interface EnumType {
  readonly name: string
  readonly comment: string | undefined
  /** The values of the enum. The first one has the number 0 and is the default. */
  readonly values: readonly EnumValue[]
}

export interface EnumValue {
  readonly text: string
  readonly number: number
  readonly comment: string | undefined
}

export interface MessageType {
  readonly name: string
  readonly fullName: string
  readonly comment: string | undefined
  readonly fields: readonly Field[]
}

export interface Field {
  readonly name: string
  readonly number: number
  readonly comment: string | undefined
  readonly type: ValueType
  /**
   * Whether the field has the `(shared)` option. If so, recently decoded values of the field are
   * cached, so that equal values share one object in memory.
   */
  readonly isShared: boolean
  /** Whether the list has the `(rare)` option. Code may then leave its property out. */
  readonly isRare: boolean
  /**
   * The field's cardinality. An `optional` field distinguishes an absent value from the default
   * value.
   */
  readonly shape:
    | { readonly kind: 'single' | 'optional' | 'list' }
    | { readonly kind: 'map'; readonly key: ScalarName }
    | { readonly kind: 'choice'; readonly oneof: Oneof }
}

export interface Oneof {
  readonly name: string
  readonly comment: string | undefined
  readonly choices: readonly { readonly name: string; readonly type: ValueType }[]
}

/**
 * The type of a field. `file` is the .proto file that declares the type. For an enum, `zero` is the
 * name of its default value.
 */
export type ValueType =
  | { readonly kind: 'scalar'; readonly name: ScalarName }
  | MessageRef
  | { readonly kind: 'enum'; readonly name: string; readonly file: string; readonly zero: string }

export interface MessageRef {
  readonly kind: 'message'
  readonly name: string
  readonly file: string
}

export interface ServiceType {
  readonly name: string
  readonly fullName: string
  readonly comment: string | undefined
  readonly methods: readonly MethodType[]
}

export interface MethodType {
  readonly name: string
  readonly comment: string | undefined
  readonly request: MessageRef
  readonly response: MessageRef
  readonly requestStream: boolean
  readonly responseStream: boolean
  readonly roles: readonly string[]
}

export type ScalarName =
  | 'int32'
  | 'uint32'
  | 'int64'
  | 'uint64'
  | 'fixed32'
  | 'float'
  | 'double'
  | 'bool'
  | 'string'
  | 'bytes'
