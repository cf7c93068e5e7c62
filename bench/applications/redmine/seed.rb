# Loads the default trackers and roles, switches the REST API on, and sets the administrator's password.
Redmine::DefaultData::Loader.load("en") if Redmine::DefaultData::Loader.no_data?
Setting.rest_api_enabled = "1"
User.find_by_login("admin").update!(password: "admin-password", must_change_passwd: false)
