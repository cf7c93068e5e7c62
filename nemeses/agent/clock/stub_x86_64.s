# The x86_64 clock stub, which the agent writes into the unused end of a process's vDSO (see vdso.py). stubs.py holds its bytes, and a
# test assembles this file and compares:  as stub_x86_64.s -o stub.o && objcopy -O binary -j .text stub.o stub.bin
#
# The parameters come first, in the same layout as on aarch64. Then follow three entry points, to which the vDSO's functions jump.
# For the clocks in `mask`, the stub gets the true time from the original function and returns
#     true + (true - t0) * rate / 2^32 + offset + (amplitude if true / slice is odd)
# There are two banks of parameters. An update fills the idle bank and then switches `live`, so no thread has to be stopped.
# All addressing is relative to rip, so the code runs at any offset.
    .intel_syntax noprefix
    .text
magic:  .ascii  "SBCLOCK1"
live:   .long   0                       # 0 or 1: the bank in use
mask:   .long   0x0821                  # CLOCK_REALTIME, CLOCK_REALTIME_COARSE, CLOCK_TAI
owner:  .quad   0                       # nonzero mark, set by the agent that installs the stub
bank0:  .fill   5, 8, 0                 # t0, rate, offset, slice, amplitude (ns; rate in 2^-32)
bank1:  .fill   5, 8, 0
        .balign 16

clock_gettime:                          # edi: clock, rsi: timespec
        cmp     edi, 31                 # unsigned, so negative clock ids also go to the original
        ja      original
        bt      dword ptr [rip + mask], edi
        jnc     original                # not in `mask` (CLOCK_MONOTONIC, for example): leave it alone
        push    rsi                     # also aligns the stack for the call
        call    original
        pop     rsi
        test    eax, eax
        jnz     4f                      # the original failed: return its error
        lea     r9, [rip + bank0]
        lea     r8, [rip + bank1]
        cmp     dword ptr [rip + live], 0
        cmovne  r9, r8                  # r9: the live bank
        imul    rcx, [rsi], 1000000000
        add     rcx, [rsi + 8]          # rcx: true wall clock, ns
        mov     rax, rcx
        sub     rax, [r9]               # true - t0
        imul    qword ptr [r9 + 8]      # times rate, in 128 bits, so that years of drift do not overflow
        shrd    rax, rdx, 32            # divided by 2^32: the drift
        lea     r8, [rcx + rax]
        add     r8, [r9 + 16]           # r8: true + drift + offset
        mov     r10, [r9 + 24]          # slice; 0 means no strobe
        test    r10, r10
        jz      1f
        mov     rax, rcx
        xor     edx, edx
        div     r10
        test    al, 1                   # is true / slice odd?
        jz      1f
        add     r8, [r9 + 32]           # then add the amplitude
1:      mov     rax, r8                 # split into seconds (rax) and nanoseconds (rdx)
        cqo
        mov     ecx, 1000000000
        idiv    rcx
        test    rdx, rdx
        jns     2f
        add     rdx, rcx                # round down, so that nanoseconds are >= 0 before 1970 too
        dec     rax
2:      mov     [rsi], rax
        mov     [rsi + 8], rdx
        xor     eax, eax
4:      ret

        .balign 16
gettimeofday:                           # rdi: timeval or 0, rsi: timezone or 0
        push    rdi
        push    rsi
        sub     rsp, 24                 # room for a timespec; also aligns the stack
        test    rdi, rdi
        jz      1f
        xor     edi, edi                # CLOCK_REALTIME
        mov     rsi, rsp
        call    clock_gettime
        mov     rdi, [rsp + 32]         # the saved timeval pointer
        mov     rax, [rsp]
        mov     [rdi], rax
        mov     rax, [rsp + 8]
        xor     edx, edx
        mov     ecx, 1000
        div     rcx                     # nanoseconds to microseconds
        mov     [rdi + 8], rax
1:      mov     rsi, [rsp + 24]         # the saved timezone pointer
        test    rsi, rsi
        jz      2f
        xor     edi, edi
        mov     eax, 96                 # the gettimeofday system call, for the time zone only
        syscall
2:      xor     eax, eax
        add     rsp, 40
        ret

        .balign 16
time:                                   # rdi: time_t or 0
        push    rdi
        sub     rsp, 16
        mov     edi, 5                  # CLOCK_REALTIME_COARSE is precise enough for whole seconds
        mov     rsi, rsp
        call    clock_gettime
        mov     rax, [rsp]
        add     rsp, 16
        pop     rdi
        test    rdi, rdi
        jz      1f
        mov     [rdi], rax
1:      ret

        .balign 16
# Returns the true time. The agent replaces this code by a trampoline into the original clock_gettime (see relocate.py) if it can build
# one. Otherwise the slower system call remains.
original:
        mov     eax, 228                # the clock_gettime system call
        syscall
        ret
