module sarama

go 1.27.0

require (
	github.com/IBM/sarama v1.63.0
	github.com/xdg-go/scram v1.4.1
)
