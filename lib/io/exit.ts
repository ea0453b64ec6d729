/**
 * Ends a busy process. `process.exit` waits for V8's helper threads, and one of them may be waiting
 * for a garbage collection that only the main thread can run. The process then hangs forever
 * (https://github.com/nodejs/node/issues/54918).
 */

/**
 * Runs the listeners of the `exit` event, and then ends all threads without waiting for them. A pipe
 * that `process.stdout` or its siblings have opened stays non-blocking for the programs that share
 * it. So prefer to let a program end by itself.
 */
export function exitNow(status: number): never {
  process.once('exit', () => process.execve?.('/bin/sh', ['sh', '-c', `exit ${status}`], {}))
  process.exit(status)
}
