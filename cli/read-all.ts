/** Reads a whole stream into memory, such as standard input or the body of a reply. */

export async function readAll(stream: AsyncIterable<Uint8Array | string>): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  for await (const chunk of stream)
    chunks.push(typeof chunk === 'string' ? Buffer.from(chunk) : chunk)
  return Buffer.concat(chunks)
}

export async function readAllText(stream: AsyncIterable<Uint8Array>): Promise<string> {
  return (await readAll(stream)).toString('utf8')
}
