production:
  adapter: mysql2
  host: mariadb
  database: redmine
  username: redmine
  password: mariadb-password
  encoding: utf8mb4
