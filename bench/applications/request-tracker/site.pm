Set($rtname, 'rt.test');
Set($Organization, 'rt.test');
Set($WebDomain, 'rt.test');
Set($WebBaseURL, 'http://rt.test');
Set($WebPath, '');
Set($CorrespondAddress, 'rt@example.com');
Set($CommentAddress, 'rt-comment@example.com');

Set($DatabaseHost, 'postgres');
Set($DatabaseName, 'rt');
Set($DatabaseUser, 'rt');
Set($DatabasePassword, 'rt-password');

Set($LogToSyslog, undef);
Set($LogToSTDERR, 'warning');
Set(%GnuPG, Enable => 0);
1;
