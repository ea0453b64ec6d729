/** The kernel test of `test:all`: the daemon's network commands work on Debian 12's kernel. */
import { describeKernel } from './kernel-tests.ts'
import { KERNEL_ONLY } from './systems.ts'

describeKernel(KERNEL_ONLY)
