"""Usage: old_kernel.py FIRST_MISSING PROGRAM...

Runs a program whose system calls from the number FIRST_MISSING on fail with ENOSYS, as on an older kernel. So does
statx, which reports no mount ids there. Requires root.
"""

import ctypes
import errno
import os
import platform
import struct
import sys

LOAD, JUMP_IF_AT_LEAST, JUMP_IF_EQUAL, RETURN = 0x20, 0x35, 0x15, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x00050000
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
STATX = {"x86_64": 332, "aarch64": 291}[platform.machine()]

instructions = [
    (LOAD, 0, 0, 0),
    (JUMP_IF_AT_LEAST, 2, 0, int(sys.argv[1])),
    (JUMP_IF_EQUAL, 1, 0, STATX),
    (RETURN, 0, 0, ALLOW),
    (RETURN, 0, 0, FAIL | errno.ENOSYS),
]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in instructions))
program = struct.pack("HP", len(instructions), ctypes.addressof(code))
if ctypes.CDLL(None).prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), program, 0, 0) != 0:
    sys.exit("cannot install the seccomp filter")
os.execvp(sys.argv[2], sys.argv[2:])
