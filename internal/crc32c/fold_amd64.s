#include "textflag.h"

// The method is that of Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction"
// (Intel, 2009). Modulo the polynomial, 128 bits of the input equal two products that lie one block further on. So each
// block is added to the next one, and the CRC32 instruction reads only the last block.

// The factors are x^(2048+32) and x^(2048-32) modulo the polynomial, with reversed bits and shifted left by one.
DATA factors<>+0(SB)/8, $0xdcb17aa4
DATA factors<>+8(SB)/8, $0xb9e02b86
GLOBL factors<>(SB), RODATA|NOPTR, $16

// FOLD adds a register to the 64 bytes at the given offset from SI. The truth table 0x96 is a XOR of three values.
#define FOLD(register, offset) \
	VPCLMULQDQ $0x00, Z4, register, Z5;       \
	VPCLMULQDQ $0x11, Z4, register, register; \
	VPTERNLOGQ $0x96, offset(SI), Z5, register

// func fold(register uint32, p []byte) uint32
TEXT ·fold(SB), 0, $256-36
	MOVL            register+0(FP), AX
	MOVQ            p_base+8(FP), SI
	MOVQ            p_len+16(FP), CX
	VBROADCASTI32X4 factors<>(SB), Z4
	VMOVD           AX, X0
	VPXORQ          0(SI), Z0, Z0
	VMOVDQU64       64(SI), Z1
	VMOVDQU64       128(SI), Z2
	VMOVDQU64       192(SI), Z3
	SUBQ            $256, CX

nextBlock:
	ADDQ $256, SI
	FOLD(Z0, 0)
	FOLD(Z1, 64)
	FOLD(Z2, 128)
	FOLD(Z3, 192)
	SUBQ $256, CX
	JNZ  nextBlock

	VMOVDQU64 Z0, 0(SP)
	VMOVDQU64 Z1, 64(SP)
	VMOVDQU64 Z2, 128(SP)
	VMOVDQU64 Z3, 192(SP)
	VZEROUPPER
	XORL      AX, AX

nextWord:
	CRC32Q (SP)(CX*1), AX
	ADDQ   $8, CX
	CMPQ   CX, $256
	JNE    nextWord

	MOVL AX, ret+32(FP)
	RET
