/** The daemon's network commands work with the oldest and with the newer kernels and tools. */
import { describeKernel } from './kernel-tests.ts'
import { DEBIAN_11, DEBIAN_13, UNSTABLE } from './systems.ts'

for (const system of [DEBIAN_11, DEBIAN_13, UNSTABLE]) describeKernel(system)
