# continued: guides/database-rotation
# needs: postgres psql
. "$SCRIPTS/postgres.bash"
cat >server <<'END'
#!/bin/sh
PGUSER=$USERNAME PGPASSWORD=$PASSWORD exec psql --command 'SELECT 1' app
END
chmod +x server
