/** Compresses replies for clients that accept gzip, such as browsers. */
import type { Ask } from './route.ts'

export function acceptsGzip({ headers }: Ask): boolean {
  return String(headers['accept-encoding'] ?? '')
    .split(',')
    .some((coding) => {
      const [name, weight = 'q=1'] = coding.split(';').map((part) => part.trim())
      return name === 'gzip' && Number(weight.slice('q='.length)) > 0
    })
}
