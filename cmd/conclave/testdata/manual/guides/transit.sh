echo 'a release' >app.tar
replace 'key trim' 'key trim --yes' # there is no terminal to ask on
