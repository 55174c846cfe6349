name: site
public: true
site: true
stream: true
timeout: 300
