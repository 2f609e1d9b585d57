# The guest of san.sh: a boot sector that keeps two 32-bit counters in the next sector, its boots and its writes.
# It writes once a second, and stops for good at the first I/O error.
	.code16
	.globl _start
	.set boots, 0x8000
	.set writes, boots + 4

_start:	xor %ax, %ax
	mov %ax, %ds
	mov $0x42, %ah		# extended read
	call disk
	incl boots
write:	incl writes
	mov $0x4300, %ax	# extended write
	call disk
	mov $18, %cx		# timer ticks
	sti
tick:	hlt
	loop tick
	jmp write

disk:	mov $packet, %si
	mov $0x80, %dl
	int $0x13
	jc stop
	ret
stop:	cli
	hlt

packet:	.word 16, 1, boots, 0	# size, sectors, buffer
	.quad 1			# first sector
	.org 510
	.word 0xaa55
