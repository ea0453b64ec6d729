/** ApiRequest is an HTTP request as a route sees it (`route.ts`). */
import type { ApiCaller } from '../manager/model/access/access.ts'

export type ApiRequest = {
  readonly caller: ApiCaller
  readonly params: Readonly<Record<string, string>>
  readonly query: URLSearchParams
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>
  /** The body of the request as parsed JSON. Undefined if the body is empty. */
  readonly body: unknown
  /** The API version that the client uses. 141 stands for 1.41. */
  readonly version: number
}
