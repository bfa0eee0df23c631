"""Builds a unified kernel image by appending files as sections to a UEFI stub: uki.py STUB OUTPUT .name=FILE …"""

import subprocess
import sys

import pefile

stub, output, *sections = sys.argv[1:]
image = pefile.PE(stub, fast_load=True)
last = image.sections[-1]
align = image.OPTIONAL_HEADER.SectionAlignment
address = image.OPTIONAL_HEADER.ImageBase + last.VirtualAddress + last.Misc_VirtualSize
command = ["objcopy"]
for section in sections:
    name, file = section.split("=", 1)
    address = -(-address // align) * align
    command += ["--add-section", f"{name}={file}", "--change-section-vma", f"{name}={address:#x}"]
    with open(file, "rb") as content:
        address += len(content.read())
subprocess.run([*command, "-p", stub, output], check=True)
