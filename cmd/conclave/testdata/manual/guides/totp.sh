printf 'otpauth://totp/Registrar:ops?secret=JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP' >otpauth.txt
printf 123456 >code.txt
before() { STDIN=code.txt; }
